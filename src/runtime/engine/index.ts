export type { EngineSocket } from './io/engine-client.js';
export { EngineRuntime, type EngineRuntimeConfig } from './io/engine-runtime.js';
export {
  type UserContainer,
  UserContainers,
} from './io/user-containers.js';
export { OWNER_LABEL, requestedOfSandbox } from './wire/container-json.js';
export {
  SHORT_ID_CHARS,
  type ShownAttachment,
  shownInList,
  shownInspect,
  splitCreate,
  type UserPort,
  userHostNames,
  userNameServers,
  userPorts,
} from './wire/user-container.js';
