export { deployFleet } from './deploy.js';
export { isFleet, removeFleet, rollBackFleet, showFleetHistory, showSites } from './manage.js';
