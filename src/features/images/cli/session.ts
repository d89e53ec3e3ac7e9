import { printable } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import type { NodeJson } from '../../../cli/client/docker-json.ts';
import { interruptedBy } from '../../../cli/foreground.ts';
import { LocalEngine } from '../../../cli/local-engine.ts';
import { warn } from '../../../cli/warn.ts';
import type { Warn } from '../../../model/warnings.ts';
import { ImageSender } from './send.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** A command that sends images has both ends, and the nodes whose platform the images must have. */
export interface ImageSession {
  readonly engine: LocalEngine;
  readonly sender: ImageSender;
  readonly nodes: readonly NodeJson[];
  readonly isQuiet: boolean;
  readonly print: (line: string) => void;
  readonly warn: Warn;
}

/** A signal ends the builder and the upload, and lets `work` remove its temporary files. */
export async function withImageSession<Result>(
  client: AgentClient,
  {
    quiet: isQuiet = false,
    dryRun: isDryRun = false,
  }: { readonly quiet?: boolean; readonly dryRun?: boolean },
  work: (session: ImageSession) => Promise<Result>,
): Promise<Result> {
  const interrupted = new AbortController();
  const { signal } = interrupted;
  const onSignal = (name: NodeJS.Signals) => interrupted.abort(name);
  const print = (line: string) => void (isQuiet || console.error(printable(line)));
  const terminal = process.stderr.isTTY && !isQuiet ? process.stderr : undefined;
  const nodes = await client.get('/nodes');
  const sender = new ImageSender(client, { signal, print, warn, terminal, isDryRun });
  await sender.check();
  for (const name of SIGNALS) process.once(name, onSignal);
  try {
    const engine = await LocalEngine.find(process.env, signal);
    const result = await work({ engine, sender, nodes, isQuiet, print, warn });
    signal.throwIfAborted();
    return result;
  } catch (error) {
    if (!signal.aborted) throw error;
    throw interruptedBy(
      signal.reason,
      'interrupted before any service was changed: run the command again to continue',
    );
  } finally {
    for (const name of SIGNALS) process.off(name, onSignal);
  }
}
