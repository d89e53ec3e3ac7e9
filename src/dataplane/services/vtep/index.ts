export { type SavedFlows, ServiceVtep } from './core/service-vtep.ts';
