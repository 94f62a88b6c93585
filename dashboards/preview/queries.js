// Runs a dashboard's variables, annotations and panel queries through Grafana's Prometheus data source, transformations and field options.
import {
  FieldConfigOptionsRegistry, applyFieldOverrides, rangeUtil, standardTransformers, standardTransformersRegistry, transformDataFrame,
} from "@grafana/data";
import { PrometheusDatasource } from "@grafana/prometheus";
import { setBackendSrv, setTemplateSrv } from "@grafana/runtime";
import { defaultIfEmpty, lastValueFrom } from "rxjs";

import { backendService } from "./server.js";

// Grafana 13 loads a transformation by calling it; earlier versions use its properties.
standardTransformersRegistry.setInit(() => [...new Set(Object.values(standardTransformers))].map((transformer) => {
  const { name, ...properties } = transformer;
  return { id: transformer.id, name, transformation: Object.assign(async () => transformer, properties) };
}));

/** The field options of a panel. Grafana's application registers these; its packages do not. */
function fieldOptions(panel) {
  const option = (path, isCustom) => ({ id: isCustom ? `custom.${path}` : path, name: path, path, isCustom, process: (value) => value, shouldApply: () => true });
  const standard = ["unit", "min", "max", "decimals", "noValue", "color", "thresholds", "mappings"];
  const custom = Object.keys(panel.fieldConfig.defaults.custom);
  return new FieldConfigOptionsRegistry(() => [...standard.map((path) => option(path, false)), ...custom.map((path) => option(path, true))]);
}

export class DashboardQueries {
  /** The value that each variable has in queries. */
  values = {};
  /** The options of each variable. */
  options = {};

  constructor(range, scrapeInterval, theme) {
    Object.assign(this, { range, scrapeInterval, theme });
    const replace = (text) => text?.replace(/\$(\w+)/g, (variable, name) => this.values[name] ?? variable);
    const templates = { replace, getVariables: () => [], getAdhocFilters: () => [] };
    setTemplateSrv(templates);
    setBackendSrv(backendService(scrapeInterval));
    const settings = { uid: "prometheus", type: "prometheus", access: "proxy", meta: {}, jsonData: { timeInterval: scrapeInterval } };
    this.source = new PrometheusDatasource(settings, templates);
  }

  /** Selects "All", or the first option of a variable that has no such choice. */
  async selectVariables(variables) {
    for (const variable of variables.filter(({ type }) => type === "query")) {
      const found = await this.source.metricFindQuery(variable.query.query, { range: this.range });
      this.options[variable.name] = found.map(({ text }) => text);
      this.values[variable.name] = variable.includeAll ? variable.allValue : found[0]?.text ?? "";
    }
  }

  async run(targets, maxDataPoints) {
    const response = await lastValueFrom(this.source.query({
      ...rangeUtil.calculateInterval(this.range, maxDataPoints, this.scrapeInterval),
      targets: targets.map(({ datasource, ...target }) => target),
      range: this.range, maxDataPoints, scopedVars: {}, timezone: "utc", app: "dashboard",
    }));
    if (response.error) throw new Error(response.error.message);
    return response.data;
  }

  async annotationEvents(annotation) {
    // Grafana 11 prefers this method, which later versions do not have.
    if (this.source.annotationQuery) return this.source.annotationQuery({ annotation, range: this.range });
    const prepared = this.source.annotations.prepareAnnotation(structuredClone(annotation));
    const frames = await this.run([prepared.target], window.innerWidth);
    return lastValueFrom(this.source.annotations.processEvents(prepared, frames).pipe(defaultIfEmpty([])));
  }

  /** The data that the panel's plugin receives. */
  async panelFrames(panel, maxDataPoints) {
    const data = await lastValueFrom(transformDataFrame(panel.transformations, await this.run(panel.targets, maxDataPoints)));
    return applyFieldOverrides({
      data, fieldConfig: panel.fieldConfig, fieldConfigRegistry: fieldOptions(panel), replaceVariables: (text) => text, theme: this.theme, timeZone: "utc",
    }).filter((frame) => frame.length > 0);
  }
}
