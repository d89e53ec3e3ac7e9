export { deriveServiceTargets, type Party, planServiceFault } from './core/services.js';
export { InjectorClient } from './io/injector-client.js';
export { askBySideChannel, sideChannelKeys } from './io/side-channel.js';
export { reapChild } from './io/sys.js';
export * from './plan-index.js';
export {
  addRequestSchema,
  type Control,
  controlSchema,
  type Fault,
  type FaultKind,
  type FaultList,
  type FaultTarget,
  type Part,
  type PartState,
  partSchema,
  partStatesSchema,
  type ServiceTargets,
} from './wire/messages.js';
export {
  interruptsAgent,
  invalidFault,
  restartsAgent,
} from './wire/syntax.js';
