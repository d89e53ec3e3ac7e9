import { type Command, Option } from 'commander';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { assertComplete } from '../../../cli/error.ts';
import { createAgentClient } from '../../../cli/flags.ts';
import { findNode } from '../../../cli/node-reference.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { VOLUME_RUNTIMES } from '../../../model/data-values.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { exportVolume, importVolume } from './archive.ts';
import { type Choice, explainGap, listRows } from './inventory.ts';
import { moveVolumes } from './move.ts';
import { releasePins, removeVolumes, setPins } from './pins.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET volumes': SwarmVolumes;
  }
}

type Action<Operands, Flags> = (
  client: AgentClient,
  all: SwarmVolumes,
  operands: Operands,
  flags: Flags,
) => Promise<void>;

const NODE_FLAG = [
  '--node <node>',
  'node of the volume, if several have one of this name',
] as const;
const REPLACE_FLAG = [
  '--replace',
  "replace the volume's existing data, which is kept under another name",
] as const;
const FORCE_FLAG = ['-f, --force', 'do not ask for confirmation'] as const;
const createRuntimeOption = () =>
  new Option('--runtime <runtime>', 'whether containers or host tasks use the volume').choices(
    VOLUME_RUNTIMES,
  );

export function addVolumeCommands(program: ShoalCommand): void {
  const volume = program
    .command('volume')
    .description('List, copy and pin the volumes of all nodes');
  const add = <Operands, Flags>(
    syntax: string,
    description: string,
    action: Action<Operands, Flags>,
    examples: readonly string[],
  ) =>
    volume
      .command(syntax)
      .description(description)
      .examples(...examples)
      .agentAction(async function (this: Command) {
        const client = createAgentClient(this.opts());
        const all = await survey(client);
        await action(client, all, this.processedArgs as Operands, this.opts() as Flags);
      });

  add('ls', 'List the volumes of all nodes, and the pins', list, ['shoal volume ls'])
    .alias('list')
    .option('--node <node>', 'list only this node')
    .option('-a, --all', 'also list anonymous volumes')
    .option('--json', 'print JSON');
  add('export', "Write a stopped replica's volume to a tar archive", exportVolume, [
    'shoal volume export shop_db db.tar',
    'shoal volume export shop_db - | gzip > db.tar.gz',
  ])
    .argument('<volume>', 'name of the volume, or a replica such as db.1 that has a single volume')
    .argument('<file>', "archive to write, or '-' for standard output")
    .acceptsDash('binary-output', '<file>')
    .option(...NODE_FLAG)
    .addOption(createRuntimeOption())
    .option('-f, --force', 'overwrite the file');
  add('import', 'Import a volume from an archive, and verify the files', importVolume, [
    'shoal volume import --node node2 shop_db db.tar',
  ])
    .argument('<volume>', 'name of the volume, which need not exist')
    .argument('<file>', "tar archive, optionally compressed with gzip, or '-' for standard input")
    .acceptsDash('binary-input', '<file>')
    .option('--node <node>', 'node of the volume (default: the one where it is pinned or exists)')
    .addOption(createRuntimeOption())
    .option(...REPLACE_FLAG)
    .option('--unverified', 'accept a tar archive from another program, which has no digest');
  add('move', "Copy a stopped replica's volumes to another node, and pin it there", moveVolumes, [
    'shoal volume move shop_db.1 node3',
  ])
    .argument('<replica>', 'replica such as db.1, or a volume')
    .argument('<node>', 'node that gets the copy')
    .option(...NODE_FLAG)
    .addOption(createRuntimeOption())
    .option(...REPLACE_FLAG);
  add('pin', 'Pin a replica to the node that has its data, without copying anything', setPins, [
    'shoal volume pin shop_db.1 node2',
  ])
    .argument('<replica>', 'replica such as db.1')
    .argument('<node>', 'node that has the data')
    .option(...FORCE_FLAG);
  add(
    'release',
    'Unpin a replica, so that it can start on another node, without its data',
    releasePins,
    ['shoal volume release shop_db.1'],
  )
    .argument('<replica>', 'replica such as db.1, or a volume')
    .option(...FORCE_FLAG);
  add('rm', 'Delete volumes that no replica needs', removeVolumes, [
    'shoal volume rm --node node2 shop_db',
  ])
    .alias('remove')
    .argument('<volume...>', 'names of the volumes')
    .option('-f, --force', "also delete the newest copy of a pinned replica's data")
    .option(...NODE_FLAG)
    .addOption(createRuntimeOption());
}

const survey = (client: AgentClient): Promise<SwarmVolumes> =>
  client.call('GET', '/shoal/v1/volumes');

async function list(
  _client: AgentClient,
  all: SwarmVolumes,
  _operands: unknown,
  flags: Choice & { readonly all?: boolean; readonly json?: boolean },
): Promise<void> {
  const chosen = flags.node === undefined ? undefined : findNode(all.nodes, flags.node);
  const rows = listRows(all, flags.all === true).filter(
    ({ node }) => chosen === undefined || node === chosen.hostname,
  );
  const cells = rows.map(({ name, node, runtime = '-', state, pinnedBy }) => [
    ...[name, node, runtime, state],
    pinnedBy.join(', ') || '-',
  ]);
  if (flags.json) printJson(rows);
  else console.log(formatTable(['NAME', 'NODE', 'RUNTIME', 'STATE', 'PINNED BY'], cells));
  assertComplete(
    (chosen ? [chosen] : all.nodes).flatMap((node) => {
      const gap = explainGap(node);
      return gap === undefined ? [] : `the volumes of ${node.hostname} are not all listed: ${gap}`;
    }),
  );
}
