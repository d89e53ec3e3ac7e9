import type { Command } from 'commander';
import { printableJson } from '../../base/printable.ts';
import { Template } from '../../base/template/execute.ts';
import type { AgentClient } from '../client/agent-client.ts';
import { SOCKET_FLAG } from '../command-tree.ts';
import { forEachArgument } from '../each.ts';
import { usage } from '../error.ts';
import type { SocketFlags } from '../flags.ts';
import { encodeTemplateOutput, type GoType } from './go-types.ts';
import { blamingFormat, warnIfStale } from './list.ts';

export type InspectFlags = SocketFlags<'pretty', 'format'>;

interface Inspected<Item> {
  readonly type: GoType;
  readonly read: (ref: string) => Promise<Item>;
  readonly pretty?: (item: Item) => string | Promise<string>;
}

export const PRETTY_FLAG = ['--pretty', 'print a human-readable summary'] as const;

export function addInspectFlags(command: Command): Command {
  return command
    .option('-f, --format <format>', "'json' for one line, or a Go template")
    .option(...SOCKET_FLAG);
}

/** Prints the objects that exist, and then fails if one does not. */
export async function printInspected<Item>(
  client: AgentClient,
  refs: readonly string[],
  flags: InspectFlags,
  { type, read, pretty }: Inspected<Item>,
): Promise<void> {
  if (flags.pretty && flags.format) throw usage('specify --pretty or --format, not both');
  const format = flags.pretty ? 'pretty' : flags.format || undefined;
  const summarize = format === 'pretty' ? pretty : undefined;
  const isJson = format === undefined || format === 'json';
  const template = isJson ? undefined : blamingFormat(() => new Template(format));
  const found: Item[] = [];
  try {
    await forEachArgument(refs, async (ref) => {
      const item = await read(ref);
      found.push(item);
      if (template === undefined) return;
      const text = (await summarize?.(item)) ?? blamingFormat(() => template.run(type(item)));
      process.stdout.write(process.stdout.isTTY ? `${text}\n` : encodeTemplateOutput(`${text}\n`));
    });
  } finally {
    if (isJson && found.length > 0) console.log(printableJson(found, format ? 0 : 2));
    warnIfStale(client);
  }
}
