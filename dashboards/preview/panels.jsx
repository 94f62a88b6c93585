// The five panel types. Stat, time series and table are components of @grafana/ui. The state timeline and the heatmap exist only in Grafana's
// application, so they are drawn here, with texts and colours from @grafana/data.
import {
  applyNullInsertThreshold, formattedValueToString, getActiveThreshold, getDisplayValueAlignmentFactors, getFieldDisplayName, getFieldDisplayValues,
  getValueFormat,
} from "@grafana/data";
import { BigValue, Table, TimeSeries, UPlotChart, UPlotConfigBuilder, VizRepeater } from "@grafana/ui";
import { useLayoutEffect } from "react";

export function statValues({ panel, frames, theme }) {
  const { fieldConfig, options: { reduceOptions } } = panel;
  return getFieldDisplayValues({ data: frames, fieldConfig, reduceOptions, replaceVariables: (text) => text, theme, timeZone: "utc" });
}

function Stat(props) {
  const { panel: { options }, width, height, theme } = props;
  const values = statValues(props);
  const textMode = options.textMode === "auto" && values.length === 1 ? "value" : options.textMode;
  const renderValue = ({ value, ...layout }) => <BigValue {...options} {...layout} value={value.display} textMode={textMode} theme={theme} />;
  return (
    <VizRepeater getValues={() => values} getAlignmentFactors={getDisplayValueAlignmentFactors} renderValue={renderValue} width={width} height={height}
      source={values} renderCounter={0} itemSpacing={3} autoGrid orientation={options.orientation} />
  );
}

function Annotations({ config, events, theme }) {
  useLayoutEffect(() => config.addHook("draw", (plot) => {
    const { ctx, bbox } = plot;
    ctx.save();
    ctx.beginPath();
    ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
    ctx.clip();
    for (const { time, timeEnd, annotation } of events) {
      const [left, right] = [time, timeEnd].map((at) => plot.valToPos(at, "x", true));
      ctx.fillStyle = theme.visualization.getColorByName(annotation.iconColor);
      ctx.globalAlpha = 0.6;
      ctx.fillRect(left, bbox.top, 1, bbox.height);
      ctx.globalAlpha = 0.04;
      ctx.fillRect(left, bbox.top, right - left, bbox.height);
    }
    ctx.restore();
  }), [config]);
  return null;
}

/** The frame with null for each missing step. */
const withGaps = (frame, range) => applyNullInsertThreshold({ frame, refFieldPseudoMin: +range.from, refFieldPseudoMax: +range.to });

function Graph({ panel, frames, range, events, theme, width, height }) {
  // Grafana's panel treats NaN as a gap, too.
  const finite = (field) => ({ ...field, values: field.values.map((value) => (Number.isFinite(value) ? value : null)) });
  const drawable = frames.map((frame) => withGaps(frame, range)).map((frame) => ({ ...frame, fields: frame.fields.map(finite) }));
  return (
    <TimeSeries frames={drawable} timeRange={range} timeZone="utc" legend={panel.options.legend} options={panel.options} width={width} height={height}>
      {(config) => <Annotations config={config} events={events} theme={theme} />}
    </TimeSeries>
  );
}

/** The rows of a state timeline, each with its states in order of time. */
export function timelineRows({ panel, frames, range, theme }) {
  return frames.map((frame) => {
    const [time, field] = withGaps(frame, range).fields;
    const { color, thresholds, mappings } = field.config;
    // Two rules of Grafana's TimelineChart: merged thresholds replace the value mappings, and a gap is drawn only if null has a mapping.
    const display = (value) => {
      if (value === null) return mappings.some(({ options }) => options.match === "null") ? field.display(null) : { text: "", color: "transparent" };
      if (!panel.options.mergeValues || color.mode !== "thresholds") return field.display(value);
      const step = getActiveThreshold(value, thresholds.steps);
      return { text: `${step.value}+`, color: theme.visualization.getColorByName(step.color) };
    };
    const states = time.values
      .map((from, index) => ({ from, text: display(field.values[index]).text, color: display(field.values[index]).color }))
      .filter((state, index, all) => state.text !== all[index - 1]?.text);
    return { name: getFieldDisplayName(frame.fields[1], frame, frames), states };
  });
}

/** Grafana's axes around rows of rectangles. A cell has `from`, `to`, `color` and `opacity`, and may have `text`. */
function Rows({ rows, rowHeight, range, theme, width, height }) {
  const config = new UPlotConfigBuilder("utc");
  const labelStep = Math.ceil(rows.length * 14 / height);
  config.addScale({ scaleKey: "x", isTime: true, orientation: 0, direction: 1, range: () => [+range.from, +range.to] });
  config.addScale({ scaleKey: "y", orientation: 1, direction: -1, range: () => [0, rows.length] });
  config.addAxis({ scaleKey: "x", isTime: true, placement: "bottom", timeZone: "utc", theme });
  config.addAxis({
    scaleKey: "y", placement: "left", theme, grid: { show: false },
    splits: () => rows.map((_, index) => index + 0.5), values: () => rows.map(({ name }, index) => (index % labelStep ? "" : name)),
  });
  config.addSeries({ scaleKey: "y", theme, pathBuilder: () => null, showPoints: "never" });
  config.addHook("draw", (plot) => {
    const { ctx, bbox } = plot;
    const x = (time) => Math.min(Math.max(plot.valToPos(time, "x", true), bbox.left), bbox.left + bbox.width);
    const pitch = bbox.height / rows.length;
    ctx.save();
    Object.assign(ctx, { font: `500 12px ${theme.typography.fontFamily}`, textAlign: "left", textBaseline: "middle" });
    rows.forEach(({ cells }, index) => cells.forEach(({ from, to, color, opacity, text }) => {
      const middle = bbox.top + pitch * (index + 0.5);
      Object.assign(ctx, { fillStyle: color, globalAlpha: opacity });
      ctx.fillRect(x(from), middle - pitch * rowHeight / 2, x(to) - x(from), pitch * rowHeight);
      Object.assign(ctx, { fillStyle: "white", globalAlpha: 1 });
      if (text && ctx.measureText(text).width + 4 < x(to) - x(from)) ctx.fillText(text, x(from) + 3, middle);
    }));
    ctx.restore();
  });
  return <UPlotChart config={config} data={[[+range.from, +range.to], [null, null]]} width={width} height={height} />;
}

function Timeline(props) {
  const opacity = props.panel.fieldConfig.defaults.custom.fillOpacity / 100;
  const rows = timelineRows(props).map(({ name, states }) => ({
    name, cells: states.map((state, index) => ({ ...state, to: states[index + 1]?.from ?? +props.range.to, opacity })),
  }));
  return <Rows {...props} rows={rows} rowHeight={props.panel.options.rowHeight} />;
}

function Heatmap(props) {
  const { color, yAxis } = props.panel.options;
  const [time, ...buckets] = props.frames[0].fields;
  const largest = Math.max(...buckets.flatMap(({ values }) => values));
  const fill = props.theme.visualization.getColorByName(color.fill);
  const rows = buckets.toReversed().map(({ name, values }) => ({
    name: name === "+Inf" ? name : formattedValueToString(getValueFormat(yAxis.unit)(Number(name))),
    cells: values.map((count, index) => ({
      from: time.values[index] - time.config.interval, to: time.values[index], color: fill, opacity: (count / largest || 0) ** color.exponent,
    })),
  }));
  return <Rows {...props} rows={rows} rowHeight={0.9} />;
}

const TablePanel = ({ panel, frames, width, height }) => <Table data={frames[0]} cellHeight={panel.options.cellHeight} width={width} height={height} />;

export const PANELS = { stat: Stat, timeseries: Graph, "state-timeline": Timeline, heatmap: Heatmap, table: TablePanel };
