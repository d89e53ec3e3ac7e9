// A client imports this part, which loads no native code.
export { planFault } from './core/plan.js';
export { type FaultNode, selectFaultNodes } from './core/selectors.js';
export {
  FAULTS_MAX,
  type FaultRequest,
  faultRequestSchema,
  type ListedFault,
} from './wire/messages.js';
export { durationOf, parseFault } from './wire/syntax.js';
