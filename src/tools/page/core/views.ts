/** Views of the status page, by name. A service's view is `services/ID`, a node's `nodes/ID`, and a stack's `stacks/NAME`. */
export const VIEWS = {
  overview: 'Overview',
  nodes: 'Nodes',
  networks: 'Networks',
  stacks: 'Stacks',
  services: 'Services',
  flows: 'Flows',
  ports: 'Ports',
  events: 'Events',
  control: 'Control plane',
} as const;

/** The HTML of the status page on the agent's API. */
export const PAGE_PATH = '/shoal/v1/ui';
/** The content of a view, as a `Page`; the query has `view` and `filter`. */
export const VIEW_PATH = `${PAGE_PATH}/view` as const;
/** A manager asks here for the use of resources and the history that it shows in a node's view. */
export const LOAD_PATH = `${PAGE_PATH}/load` as const;
