/** Implements `shoal agent --replace`. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { commandLineOf } from '../../base/io/processes.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import { type AgentConfig, CONFIG_FILE_DEFAULT } from './config.ts';
import { lockHolder } from './data-dir.ts';
import { checkSuccessor } from './successor-check.ts';

/** Longer than an agent's own limit for stopping. */
const STOP_MS_MAX = 15_000;

/** Stops the agent that uses the data directory, if any; kills one that hangs. Tasks and connections go on. */
export async function stopAgent(dataDir: string): Promise<void> {
  const pid = lockHolder(dataDir);
  if (pid === undefined) return;
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    if (lockHolder(dataDir) !== pid) return;
    process.kill(pid, signal);
    const deadlineMs = performance.now() + STOP_MS_MAX;
    while (lockHolder(dataDir) === pid && performance.now() < deadlineMs) await delay(10);
  }
}

const systemctl = (...args: string[]) => spawnSync('systemctl', args, { encoding: 'utf8' });

/** The systemd service whose main process this is. */
function serviceOf(pid: number): string | undefined {
  const unit = /\/([^/\n]+\.service)$/m.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.[1];
  if (unit === undefined) return undefined;
  const { stdout } = systemctl('show', '--property=MainPID', '--value', unit);
  return Number(stdout) === pid ? unit : undefined;
}

/**
 * Has systemd replace the agent, if it runs it: it would otherwise start a second one.
 *
 * @param flags Given flags that the service would not get.
 * @returns The service, whose new agent is ready.
 * @throws PreflightError PREFLIGHT_LOCKED, PREFLIGHT_COMMAND, and as `checkSuccessor` does.
 */
export async function restartService(
  config: AgentConfig,
  flags: readonly string[],
): Promise<string | undefined> {
  const pid = lockHolder(config.dataDir);
  const unit = pid === undefined ? undefined : serviceOf(pid);
  if (pid === undefined || unit === undefined) return undefined;
  if (flags.length > 0)
    throw new PreflightError(
      { code: 'PREFLIGHT_LOCKED' },
      `the agent runs as the systemd unit ${unit}, which would ignore --${flags[0]}: set it in the configuration file instead`,
    );
  // A unit with flags of its own may not get the settings that this command has read.
  const hasNoFlags = commandLineOf(pid).findLast(Boolean) === 'agent';
  if (hasNoFlags && config.configFile === CONFIG_FILE_DEFAULT) await checkSuccessor(config);
  if (systemctl('restart', unit).status !== 0)
    throw new PreflightError(
      { code: 'PREFLIGHT_COMMAND' },
      `restarting ${unit} failed: see 'journalctl -u ${unit}'`,
    );
  return unit;
}
