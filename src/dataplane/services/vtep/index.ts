export type { VipOutliers } from '../model.js';
export { ServiceVtep } from './core/service-vtep.js';
