export {
  type Block,
  type Cell,
  formatNumber,
  type Page,
  type Table,
  type Tone,
  textOf,
} from './core/page.js';
export { PAGE_PATH, VIEW_PATH, VIEWS } from './core/views.js';
export { pageHtml } from './io/html.js';
export { Metrics, type Sample } from './io/metrics.js';
export { MetricsServer } from './io/metrics-server.js';
export { servePage } from './io/serve-page.js';
