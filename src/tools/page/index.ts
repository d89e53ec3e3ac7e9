export { mapMesh, type UnusualPath } from './core/node-map.js';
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
export { isLocalRequest, servePage, type ViewSource } from './io/serve-page.js';
