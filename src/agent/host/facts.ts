import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { arch, availableParallelism, release, totalmem } from 'node:os';
import { join } from 'node:path';
import type { HostFacts } from '../../api/index.ts';
import { writeFileAtomically } from '../../base/io/atomic-file.ts';
import { BUILD_INFO } from '../../base/io/build-info.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import { OWNER_LABEL } from '../../runtime/index.ts';
import type { AgentConfig } from './config.ts';

function operatingSystem(): string {
  return /^PRETTY_NAME="?([^"\n]*)"?$/m.exec(readOrEmpty('/etc/os-release'))?.[1] ?? 'Linux';
}

const MACHINE: Readonly<Record<string, string>> = {
  x64: 'x86_64',
  arm64: 'aarch64',
  arm: 'armv7l',
  ia32: 'i686',
};

export const AGENT_ID_FILE = 'agent-id';

/** The agent's id, generated at the first start and saved in the data directory. */
function agentId(dataDir: string): string {
  const path = join(dataDir, AGENT_ID_FILE);
  if (existsSync(path)) {
    const id = readFileSync(path, 'utf8').trim();
    if (/^[0-9a-f-]{36}$/.test(id)) return id;
    throw new PreflightError(
      { code: 'PREFLIGHT_DATA_DIR' },
      `${path} is damaged: replace its contents with the value of the label ${OWNER_LABEL} on this node's containers, or delete it if there are no containers`,
    );
  }
  const id = randomUUID();
  writeFileAtomically(path, `${id}\n`);
  return id;
}

export type StaticFacts = Omit<HostFacts, 'dataPathDriver' | 'ingressDriver' | 'warnings'>;

/** The architecture is spelled as `uname -m` and Docker print it. */
export const ARCHITECTURE = MACHINE[arch()] ?? arch();

/** Host properties that do not change while the agent runs, except labels and resources at a reload. */
export function readFacts(config: AgentConfig): StaticFacts {
  return {
    id: agentId(config.dataDir),
    hostname: config.hostname,
    kernelVersion: release(),
    operatingSystem: operatingSystem(),
    architecture: ARCHITECTURE,
    cpuCount: availableParallelism(),
    memoryBytes: totalmem(),
    agentVersion: BUILD_INFO.version,
    gitCommit: BUILD_INFO.commit,
    builtAtMs: BUILD_INFO.builtAtMs,
    dataDir: config.dataDir,
    labels: config.labels,
    genericResources: config.genericResources,
  };
}
