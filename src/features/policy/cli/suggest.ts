import { stringify } from 'yaml';
import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import { nearestWord } from '../../../base/nearest-word.ts';
import { printable } from '../../../base/printable.ts';
import { SWARM_NETWORKS } from '../../../cli/client/docker-json.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { Budget } from '../../../cli/compose/budget.ts';
import { isTree } from '../../../cli/compose/merge.ts';
import { readYamlFile } from '../../../cli/compose/yaml-file.ts';
import { assertComplete, refusedWith, usage } from '../../../cli/error.ts';
import { collect, createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { formatAge } from '../../../cli/terminal/units.ts';
import { warn } from '../../../cli/warn.ts';
import { describeFlowScope, describeMissingFlows } from '../../../model/policy/edges.ts';
import { withRouteNetworks } from '../../../model/route-networks.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { NetworkId } from '../../../model/swarm-model.ts';
import {
  coveredFromMs,
  describeGaps,
  listFlowNames,
  OUTSIDE,
  type SuggestOptions,
  type SwarmFlows,
  type SwarmLabels,
  suggestLabels,
} from '../index.ts';
import { fetchFlows } from './flows.ts';

interface SuggestFlags extends SuggestOptions, SocketFlags<never, 'stack' | 'since'> {
  readonly composeFile?: readonly string[];
}

/** The override is merged into compose files that have this version and these services. */
export interface ComposeBase {
  readonly version: string | undefined;
  readonly services: ReadonlySet<string>;
}

const comment = (text: string, indent = '') => `${indent}# ${printable(text)}`;
/** Docker reads YAML 1.1, in which `no` and `1:30` are not strings. */
const scalar = (text: string) => stringify(text, { version: '1.1', lineWidth: 0 }).trimEnd();
const formatTime = (ms: number) => new Date(ms).toISOString().replace(/\.\d+/, '');

function describeCoverage(answer: SwarmFlows): string[] {
  const fromMs = coveredFromMs(answer);
  const names = answer.nodes.flatMap(({ name, error }) => (error === undefined ? name : []));
  return [
    `Period: ${formatTime(fromMs)} to ${formatTime(answer.toMs)} (${formatAge(answer.toMs - fromMs)}), and the TCP connections that were open at its end.`,
    `Nodes: ${listFlowNames(names)} (${names.length} of ${answer.nodes.length}).`,
    ...describeGaps(answer).map((gap) => `Warning: ${gap}.`),
    'What did not happen in that period, such as a nightly job or a failover, has no rule here.',
  ].map((text) => comment(text));
}

/** Returns a YAML document for each stack, and commands in comments for the services that are in none. */
export function formatOverride(
  answer: SwarmFlows,
  labels: SwarmLabels,
  options: SuggestOptions & {
    readonly stack?: string | undefined;
    readonly base?: ComposeBase | undefined;
  },
): string {
  const { base } = options;
  const edges = groupBy(answer.flows, (edge) =>
    edge.destination.startsWith(OUTSIDE) ? edge.source : edge.destination,
  );
  const suggest = (name: string) =>
    suggestLabels(name, edges.get(`service:${name}`) ?? [], labels, options);
  const stackOf = (name: string) => {
    const stack = labels.services.get(name)?.[NAMESPACE_LABEL];
    return stack !== undefined && name.startsWith(`${stack}_`) ? stack : '';
  };
  const names = labels.services
    .keys()
    .filter((name) => (options.stack ?? stackOf(name)) === stackOf(name))
    .toArray()
    .sort(compareNames);
  const stacks = groupBy(names, stackOf);
  const loose = (stacks.get('') ?? []).flatMap((name) => {
    const { labels, notes } = suggest(name);
    const flags = Object.entries(labels).map(([key, value]) => `--label-add '${key}=${value}'`);
    return [
      ...notes.map((note) => `${name}: ${note}`),
      ...(flags.length > 0 ? [`  docker service update ${flags.join(' ')} ${name}`] : []),
    ];
  });
  stacks.delete('');
  const formatService = (stack: string, name: string) => {
    const key = name.slice(stack.length + 1);
    if (base?.services.has(key) === false)
      return {
        lines: [comment(`${key} is left out, because the compose file does not have it.`, '  ')],
        isSet: false,
      };
    const { labels, notes } = suggest(name);
    const entries = Object.entries(labels).map(
      ([label, value]) => `        ${label}: ${scalar(value)}`,
    );
    const body =
      entries.length > 0 ? [`  ${scalar(key)}:`, '    deploy:', '      labels:', ...entries] : [];
    return {
      lines: [...notes.map((note) => comment(`${key}: ${note}`, '  ')), ...body],
      isSet: body.length > 0,
    };
  };
  const documents = Array.from(stacks, ([stack, members]) => {
    const services = members.map((name) => formatService(stack, name));
    return [
      comment(`Apply it with: docker stack deploy -c YOUR_FILE -c THIS_FILE ${stack}`),
      ...(base
        ? []
        : [
            comment(
              "If your file has a 'version', docker needs the same here; the flag -c copies it.",
            ),
          ]),
      ...(base?.version === undefined ? [] : [`version: ${scalar(base.version)}`]),
      services.some(({ isSet }) => isSet) ? 'services:' : 'services: {}',
      ...services.flatMap(({ lines }) => lines),
    ].join('\n');
  });
  return [
    comment(
      "These labels allow the flows that 'shoal policy suggest' has seen, and keep the rules that exist.",
    ),
    ...describeCoverage(answer),
    ...(loose.length > 0
      ? ['These services are in no stack:', ...loose].map((text) => comment(text))
      : []),
    ...(documents.length > 0 ? [documents.join('\n---\n')] : []),
  ].join('\n');
}

function readBase(paths: readonly string[]): ComposeBase {
  const trees = paths.map((path) => readYamlFile(path, { budget: new Budget(), warn() {} }).tree);
  const version = trees.find((tree) => tree['version'] !== undefined)?.['version'];
  return {
    version: version === undefined ? undefined : String(version),
    services: new Set(
      trees.flatMap(({ services }) => (isTree(services) ? Object.keys(services) : [])),
    ),
  };
}

async function suggest(flags: SuggestFlags): Promise<void> {
  const base = flags.composeFile && readBase(flags.composeFile);
  const client = createAgentClient(flags);
  const [services, networks, swarm] = await Promise.all([
    client.get('/services'),
    client.get(SWARM_NETWORKS),
    client.get('/swarm'),
  ]);
  const names = new Map<string, string>(networks.map(({ Id, Name }) => [Id, Name]));
  const specs = withRouteNetworks(
    services.map(({ Spec: { Name: name, Labels: labels = {}, TaskTemplate, Networks } }) => ({
      name,
      labels,
      networks: (TaskTemplate.Networks ?? Networks ?? []).map(({ Target }) => ({
        target: Target as NetworkId,
      })),
    })),
  );
  const labels = {
    services: new Map(specs.map(({ name, labels }) => [name, labels])),
    networksOf: new Map(
      specs.map((one) => [one.name, one.networks.map(({ target }) => names.get(target) ?? target)]),
    ),
    networks: new Map(networks.map(({ Name, Labels }) => [Name, Labels ?? {}])),
    swarm: swarm.Spec.Labels ?? {},
  };
  const stacks = [
    ...new Set([...labels.services.values()].flatMap((one) => one[NAMESPACE_LABEL] ?? [])),
  ];
  const stack = flags.stack?.trim() ?? (base && stacks.length === 1 ? stacks[0] : undefined);
  if (base !== undefined && stack === undefined)
    throw usage("a compose file belongs to one stack: name it with --stack, see 'docker stack ls'");
  if (stack !== undefined && !stacks.includes(stack)) {
    const nearest = nearestWord(stack, stacks);
    throw refusedWith(
      404,
      printable(
        `there is no stack ${stack}: ${nearest ? `did you mean ${nearest}?` : "see 'docker stack ls'"}`,
      ),
    );
  }
  const answer = await fetchFlows(client, {
    ...(stack && { stack }),
    ...(flags.since && { since: flags.since }),
  });
  console.log(formatOverride(answer, labels, { ...flags, stack, base }));
  // The output usually goes to a file, where these would be overlooked.
  for (const text of describeFlowScope(answer)) warn(text, 'limited_view');
  if (answer.total === 0)
    warn(
      'no flow was seen, so these labels allow nothing: use the application first',
      'nothing_found',
    );
  if (stack === undefined && stacks.length > 1)
    warn(
      'the output has a document for each stack, and a deployment needs only its own: use --stack',
      'next_step',
    );
  assertComplete(describeMissingFlows(answer));
}

export function addSuggestCommand(policy: ShoalCommand): void {
  policy
    .command('suggest')
    .description('Print the labels that allow the flows of the last hour, as a compose override')
    .option('--stack <name>', 'only the services of this stack')
    .option(
      '-c, --compose-file <path>',
      "the stack's file, to take its version and services, or '-' for standard input; repeatable",
      collect,
    )
    .acceptsDash('text-input', '--compose-file')
    .option('--since <duration>', 'use only flows from this recent period, up to 1h (default: 1h)')
    .option(
      '--audit',
      'use audit mode, which only reports violations, for services that do not enforce a policy yet',
    )
    .option('--denied', 'also allow the flows that were denied')
    .examples(
      'shoal policy suggest --stack shop -c shop.yml > policy.yml',
      'shoal policy suggest --stack shop --audit --since 10m',
    )
    .agentAction(suggest);
}
