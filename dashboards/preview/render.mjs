// Shows dashboards in headless Chromium, and prints what their panels display, as JSON.
//
//     node render.mjs PACKAGES CHROMIUM PROMETHEUS <VIEWS
//
// PACKAGES is the directory that test/packages prints. VIEWS is a JSON list of arguments for `showDashboard` of page.jsx; a view with `picture`
// is also drawn, and saved to that path.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const [packages, executablePath, prometheus] = process.argv.slice(2);
const modules = join(packages, "node_modules");
const require = createRequire(join(packages, "package.json"));
const views = JSON.parse(readFileSync(0, "utf8"));

// @grafana/ui imports this CommonJS package by webpack's rule for default exports, and esbuild follows Node's.
const scrollbars = {
  name: "scrollbars",
  setup: (build) => build.onLoad({ filter: /react-custom-scrollbars-2\/lib\/index\.js$/ }, () => ({ contents: 'module.exports = require("./Scrollbars").default;' })),
};
const { outputFiles: [script, styles] } = await require("esbuild").build({
  entryPoints: [fileURLToPath(new URL("page.jsx", import.meta.url))],
  nodePaths: [modules],
  bundle: true,
  write: false,
  outdir: "bundle",
  jsx: "automatic",
  define: { "process.env.NODE_ENV": '"production"', global: "window" },
  banner: { js: "window.process = { env: {} };" },
  loader: { ".ttf": "empty", ".svg": "empty" },
  // Only query editors use these.
  external: ["@grafana/assistant"],
  plugins: [scrollbars],
  logLevel: "error",
});

const browser = await require("playwright-core").chromium.launch({ executablePath });
try {
  const page = await browser.newPage({ viewport: { width: 1456, height: 400 } });
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.stack));
  // The page has the origin of Prometheus, and reaches nothing else.
  await page.route((url) => !url.href.startsWith(`${prometheus}/api/v1/`), (route) => {
    const icon = /img\/icons\/[\w/-]+\.svg$/.exec(route.request().url());
    if (icon) return route.fulfill({ path: join(modules, "@grafana/ui/dist/public", icon[0]) }).catch(() => route.abort());
    return route.request().isNavigationRequest() ? route.fulfill({ contentType: "text/html", body: "<!doctype html><main></main>" }) : route.abort();
  });
  await page.goto(`${prometheus}/preview`);
  await page.addStyleTag({ content: `${styles?.text ?? ""} html, body { margin: 0; height: auto !important; position: static !important; overflow: visible !important }` });
  await page.addScriptTag({ content: script.text });
  const results = [];
  for (const view of views) {
    if (errors.length) break;
    results.push(await page.evaluate((argument) => window.showDashboard(argument), view));
    if (view.picture) {
      // Graphs are drawn after their legends have been measured, and icons after they have loaded.
      await page.waitForFunction(() => [...document.querySelectorAll(".graph")].every((panel) => panel.querySelector("canvas")))
        .catch((error) => errors.push(error.message));
      await page.waitForTimeout(1500);
      await page.screenshot({ path: view.picture, fullPage: true });
    }
  }
  if (errors.length) throw new Error(errors.join("\n"));
  console.log(JSON.stringify(results));
} finally {
  await browser.close();
}
