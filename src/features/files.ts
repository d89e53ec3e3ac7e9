import { removeScratch } from './backup/node/scratch.ts';
import { removeProxyFiles } from './https/node/proxy-files.ts';

/** The `removeFiles` hooks of `NODE_FEATURES`, for `lab down`. Loading the features would load most of the agent. */
export const FILE_REMOVERS = [removeProxyFiles, removeScratch] as const;
