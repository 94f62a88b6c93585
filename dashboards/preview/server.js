// A stand-in for the part of Grafana that is written in Go (pkg/promlib): it computes a query's step, asks Prometheus, and returns data frames.
import { dataFrameToJSON, rangeUtil, renderLegendFormat } from "@grafana/data";
import { from } from "rxjs";

// Prometheus refuses a range query with more steps.
const MAX_STEPS = 11000;

async function prometheus(path, parameters) {
  const response = await fetch(`/${path}?${new URLSearchParams(parameters)}`);
  const body = await response.json();
  if (body.status !== "success") throw new Error(`${body.error}: ${JSON.stringify(parameters)}`);
  return body;
}

const sampleValue = (text) => Number(text.replace("Inf", "Infinity"));

function dataFrame(query, series, step, resultType) {
  const samples = series.values ?? [series.value];
  // A label that the series does not have is replaced by nothing.
  const labels = new Proxy(series.metric, { get: (metric, name) => metric[name] ?? " " });
  const config = query.legendFormat ? { displayNameFromDS: renderLegendFormat(query.legendFormat, labels).trim() } : {};
  return {
    refId: query.refId,
    meta: { type: "timeseries-multi", custom: { resultType }, executedQueryString: `Step: ${step}s` },
    fields: [
      { name: "Time", type: "time", config: { interval: 1000 * step }, values: samples.map(([time]) => 1000 * time) },
      { name: series.metric.__name__ ?? "Value", type: "number", labels: series.metric, config, values: samples.map(([, text]) => sampleValue(text)) },
    ],
  };
}

async function runQuery(query, start, end, scrapeInterval) {
  const minimum = rangeUtil.intervalToSeconds(query.interval || scrapeInterval);
  const step = Math.max(minimum, Math.ceil((query.intervalMs ?? 0) / 1000), Math.ceil((end - start) / MAX_STEPS));
  const expr = query.expr.replaceAll("$__rate_interval", `${Math.max(step + minimum, 4 * minimum)}s`).replaceAll("$__interval", `${step}s`);
  const aligned = (time) => Math.floor(time / step) * step;
  const { data } = query.instant
    ? await prometheus("api/v1/query", { query: expr, time: end })
    : await prometheus("api/v1/query_range", { query: expr, start: aligned(start), end: aligned(end), step });
  const frames = data.result.map((series) => dataFrame(query, series, step, data.resultType));
  return [query.refId, { frames: (frames.length ? frames : [{ refId: query.refId, fields: [] }]).map(dataFrameToJSON) }];
}

async function respond({ url, data, params }, scrapeInterval) {
  if (url.startsWith("/api/ds/query")) {
    const results = await Promise.all(data.queries.map((query) => runQuery(query, data.from / 1000, data.to / 1000, scrapeInterval)));
    return { status: 200, data: { results: Object.fromEntries(results) } };
  }
  const [path, search] = url.split("/resources/")[1].split("?");
  return { status: 200, data: await prometheus(path, { ...Object.fromEntries(new URLSearchParams(search)), ...params, ...data }) };
}

/** The service through which Grafana's frontend calls its server. */
export const backendService = (scrapeInterval) => ({ fetch: (request) => from(respond(request, scrapeInterval)) });
