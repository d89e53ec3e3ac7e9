/** What an agent does in addition when it is a lab node with an engine. */
import { attempt } from '../../base/attempt.ts';
import type { Logger } from '../../base/logger.ts';
import { EngineImages, type ImageSource } from '../../runtime/index.ts';
import { readState } from '../state.ts';
import { MachineImages } from './machine-images.ts';
import { runHealthChecks } from './podman-health.ts';

export interface LabServices {
  readonly imageSource: ImageSource | undefined;
  close(): void;
}

export function openLabServices(dir: string, engineSocket: string, log: Logger): LabServices {
  const readLab = () => attempt(() => readState(dir));
  const closed = new AbortController();
  const images = new EngineImages(engineSocket);
  const imageSource = new MachineImages(images, () => readLab()?.machineEngine, log);
  if (readLab()?.engine === 'podman') void runHealthChecks(engineSocket, closed.signal);
  return {
    imageSource: readLab()?.machineEngine ? imageSource : undefined,
    close() {
      closed.abort();
      imageSource.close();
      images.close();
    },
  };
}
