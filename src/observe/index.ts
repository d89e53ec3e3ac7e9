export { type MeshNode, mapMesh, type UnusualPath } from './core/node-map.js';
export {
  type Block,
  type Cell,
  type Fact,
  formatNumber,
  type Graph,
  type Page,
  type Table,
  type Tone,
  textOf,
} from './core/page.js';
export { LOAD_PATH, PAGE_PATH, VIEW_PATH, VIEWS } from './core/views.js';
export { pageHtml } from './io/html.js';
export { Metrics, type Sample } from './io/metrics.js';
export { MetricsServer } from './io/metrics-server.js';
export { servePage } from './io/serve-page.js';
