// The page that shows one dashboard. `window.showDashboard` returns what each panel displays, for the tests.
import { ThemeContext, createTheme, dateTime, formattedValueToString, getFieldDisplayName } from "@grafana/data";
import { GlobalStyles, PanelChrome } from "@grafana/ui";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { PANELS, statValues, timelineRows } from "./panels.jsx";
import { DashboardQueries } from "./queries.js";

// Grafana's grid, in pixels.
const ROW_HEIGHT = 38;
const GAP = 8;
const theme = createTheme({ colors: { mode: "dark" } });
const root = createRoot(document.querySelector("main"));

function box({ x, y, w, h }) {
  const column = (window.innerWidth - GAP) / 24;
  return { left: GAP + x * column, top: y * ROW_HEIGHT, width: w * column - GAP, height: h * ROW_HEIGHT - GAP };
}

function Panel(props) {
  const { panel, frames } = props;
  const place = box(panel.gridPos);
  const Content = PANELS[panel.type];
  return (
    <div className={frames.length && !["stat", "table"].includes(panel.type) ? "graph" : ""} style={{ position: "absolute", ...place }}>
      <PanelChrome title={panel.title} description={panel.description} width={place.width} height={place.height}>
        {(width, height) => (frames.length || panel.type === "stat"
          ? <Content {...props} width={width} height={height} />
          : <div style={{ display: "grid", placeItems: "center", height }}>No data</div>)}
      </PanelChrome>
    </div>
  );
}

/** The name of the theme's hue that has this colour, such as "red". */
function hue(color) {
  const found = theme.visualization.hues.find(({ shades }) => shades.some((shade) => shade.color.toLowerCase() === color?.toLowerCase()));
  return found?.name ?? color;
}

function displayed(props) {
  const { panel, frames } = props;
  const cell = (display) => ({ text: formattedValueToString(display), color: hue(display.color) });
  switch (panel.type) {
    case "stat":
      return statValues(props).map(({ display }) => cell(panel.options.textMode === "name" ? { text: display.title ?? "", color: display.color } : display));
    case "state-timeline":
      return Object.fromEntries(timelineRows(props).map(({ name, states }) => [name, states.map(cell)]));
    case "table":
      return frames.flatMap((frame) => frame.fields[0].values.map((_, row) => (
        Object.fromEntries(frame.fields.map((field) => [getFieldDisplayName(field, frame), cell(field.display(field.values[row]))])))));
    default:
      return Object.fromEntries(frames.flatMap((frame) => frame.fields.slice(1).map((field) => {
        const values = field.values.filter(Number.isFinite);
        return [getFieldDisplayName(field, frame, frames), { min: Math.min(...values), last: values.at(-1), color: hue(field.display(0).color) }];
      })));
  }
}

window.showDashboard = async ({ dashboard, start, end, scrapeInterval, picture, caption }) => {
  const [from, to] = [start, end].map((seconds) => dateTime(1000 * seconds));
  const range = { from, to, raw: { from, to } };
  const queries = new DashboardQueries(range, scrapeInterval, theme);
  await queries.selectVariables(dashboard.templating.list);
  const events = (await Promise.all(dashboard.annotations.list.map((annotation) => queries.annotationEvents(annotation)))).flat();
  const panels = await Promise.all(dashboard.panels.map(async (panel) => {
    const frames = await queries.panelFrames(panel, Math.floor(box(panel.gridPos).width));
    return { panel, frames, range, events, theme };
  }));
  const result = {
    variables: queries.options,
    annotations: events.map(({ title }) => title),
    panels: Object.fromEntries(panels.map((props) => [props.panel.title, displayed(props)])),
  };
  if (!picture) return result;
  const height = ROW_HEIGHT * Math.max(...dashboard.panels.map(({ gridPos }) => gridPos.y + gridPos.h));
  flushSync(() => root.render(
    <ThemeContext.Provider value={theme} key={picture}>
      <GlobalStyles />
      <header style={{ padding: 2 * GAP }}>
        <h3>{dashboard.title}</h3>
        <span style={{ color: theme.colors.warning.text }}>Preview, not a screenshot of Grafana.</span> {caption}
      </header>
      <div style={{ position: "relative", height }}>{panels.map((props) => <Panel key={props.panel.id} {...props} />)}</div>
    </ThemeContext.Provider>,
  ));
  return result;
};
