import { existsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { NATIVE_PARTS, nativePart } from '../../../../base/io/package-root.js';
import { labelWarnings } from '../../../../model/label-problems.js';
import {
  diskFindings,
  engineFindings,
  type Finding,
  nativeFindings,
  textAndRemedy,
} from '../../diagnose/index.js';
import type { Notice, ProblemCode } from '../index.js';
import { checkApiCertificate } from './certificates.js';
import type { ReportSources } from './sources.js';

/** Read once: parts that are built later take effect with the agent's next start. */
const MISSING_PARTS = NATIVE_PARTS.filter((name) => !existsSync(nativePart(name)));

export function createNotice(
  code: ProblemCode,
  text: string,
  remedy: string,
  more: Partial<Notice> = {},
): Notice {
  return { code, text, remedy, ...more };
}

/** Converts a message of the form `what is wrong: what to do`. */
export function splitNotice(code: ProblemCode, message: string): Notice {
  const [text, remedy] = textAndRemedy(message);
  return createNotice(code, text, remedy || "read the agent's log on that node");
}

export const toNotice = ({ cause: code, ...rest }: Finding): Notice => ({ code, ...rest });

/** These notices apply in a swarm and outside. @param flushMs A flush was lately measured to take this long. */
export async function findHostNotices(sources: ReportSources, flushMs = 0): Promise<Notice[]> {
  const { config, node, engine, limitProblems } = sources;
  const [disk, certificate, ...ofFeatures] = await Promise.all([
    checkDisk(config.dataDir, flushMs).catch(() => []),
    // The listener goes on with the certificate that it has loaded.
    checkApiCertificate(config).catch(() => []),
    ...sources.features.map((feature) => feature.warnings?.() ?? []),
  ]);
  return [
    ...checkState(sources),
    ...[...disk, ...certificate, ...(engine ? engineFindings(engine) : [])].map(toNotice),
    ...checkHostRuntime(sources),
    ...nativeFindings(MISSING_PARTS).map(toNotice),
    ...limitProblems.map((text) => splitNotice('descriptor_limit', text)),
    ...ofFeatures.flat().map(({ code, text }) => splitNotice(code, text)),
    ...labelWarnings('agent', sources.labels()).map((text) =>
      createNotice(
        'label_ignored',
        text,
        "correct the agent's configuration, and run 'shoal reload'",
      ),
    ),
    ...node.unusedState().map((text) => splitNotice('unused_state', text)),
  ];
}

async function checkDisk(path: string, flush: number): Promise<Finding[]> {
  const { bsize, bavail, blocks } = await statfs(path);
  return diskFindings({ path, freeBytes: bavail * bsize, totalBytes: blocks * bsize, flush });
}

function checkHostRuntime({ hostRuntimeError: error }: ReportSources): Notice[] {
  if (error === undefined) return [];
  const text = `cannot run tasks of the image 'host' (${error})`;
  return [createNotice('host_runtime_failed', text, 'correct that, and restart the agent')];
}

function checkState({ node }: ReportSources): Notice[] {
  if (node.active !== undefined) return [];
  const { state, error } = node.describe();
  const notice = (text: string, remedy: string, more?: Partial<Notice>) => [
    createNotice('swarm_state', text, remedy, more),
  ];
  if (state === 'inactive')
    return notice('is in no swarm', "run 'shoal swarm init' or 'shoal swarm join'", {
      severity: 'note',
    });
  if (state === 'locked') return notice('is locked', "run 'shoal swarm unlock'");
  if (state === 'error') return [splitNotice('swarm_state', error)];
  return notice(
    `is not active in its swarm: ${error || 'it is connecting'}`,
    "wait a few seconds, then read the agent's log",
  );
}
