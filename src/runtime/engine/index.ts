export { DownloadInterrupted, type ResumeOrder, type Resumer } from './io/download.ts';
export { EngineError, type EngineSocket } from './io/engine-client.ts';
export {
  EngineImages,
  type ImageDistribution,
  type RegistryConfig,
  type RegistrySettings,
} from './io/engine-images.ts';
export { EngineRuntime, type EngineRuntimeConfig } from './io/engine-runtime.ts';
export { EngineStorage } from './io/engine-storage.ts';
export type { ImageOrder, ImagePeers, ImageSource, NewImage } from './io/images.ts';
export { SANDBOX_IMAGE } from './io/images.ts';
export { imageParts, pullImage, TransientPullError } from './io/pull.ts';
export type { ProbeOrder, RegistryFault, RegistryProbe } from './io/pull-verdict.ts';
export { type UserContainer, UserContainers } from './io/user-containers.ts';
export { watchVolumes } from './io/volume-events.ts';
export { VolumeMounter } from './io/volume-mounter.ts';
export {
  KEEPER_LABEL,
  OWNER_LABEL,
  requestedOfSandbox,
  sandboxName,
  TASK_LABEL,
} from './wire/container-json.ts';
export {
  SHORT_ID_CHARS,
  type ShownContainer,
  shownInList,
  shownInspect,
  splitCreate,
  userNameServers,
  userPorts,
  userSearchDomains,
  userSysctls,
  withoutFilesOf,
} from './wire/user-container.ts';
