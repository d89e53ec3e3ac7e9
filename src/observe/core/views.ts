/** Views of the status page, by name. A service's view is `services/ID`. */
export const VIEWS = {
  overview: 'Overview',
  nodes: 'Nodes',
  networks: 'Networks',
  services: 'Services',
  ports: 'Ports',
  events: 'Events',
  control: 'Control plane',
} as const;

/** The HTML of the status page on the agent's API. */
export const PAGE_PATH = '/shoal/v1/ui';
/** The content of a view, as a `Page`; the query has `view` and `filter`. */
export const VIEW_PATH = `${PAGE_PATH}/view`;
