export { deployFleet } from './deploy.ts';
export { isFleet, removeFleet, rollBackFleet, showFleetHistory, showSites } from './manage.ts';
