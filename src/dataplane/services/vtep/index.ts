export { ServiceVtep } from './core/service-vtep.js';
