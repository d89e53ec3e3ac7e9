export { planFault } from './core/plan.js';
export { type FaultNode, selectNodes } from './core/selectors.js';
export { deriveServiceTargets, type Party, planServiceFault } from './core/services.js';
export { InjectorClient } from './io/injector-client.js';
export { askBySideChannel, sideChannelKeys } from './io/side-channel.js';
export { reapChild } from './io/sys.js';
export {
  addRequestSchema,
  type Control,
  controlSchema,
  FAULTS_MAX,
  type Fault,
  type FaultKind,
  type FaultList,
  type FaultRequest,
  faultRequestSchema,
  type ListedFault,
  type Part,
  type PartState,
  partSchema,
  partStatesSchema,
  type ServiceTargets,
  type Target,
} from './wire/messages.js';
export {
  durationOf,
  interruptsAgent,
  invalidFault,
  parseFault,
  restartsAgent,
} from './wire/syntax.js';
