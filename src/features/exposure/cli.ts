/** Prints what a node has received, with the commands that replace it. */
import { printable } from '../../base/printable.ts';
import { quoteWord } from '../../base/shell-words.ts';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { createAgentClient, type SocketFlags } from '../../cli/flags.ts';
import { printJson } from '../../cli/output.ts';
import type { ExposureReport, HeldItem } from './report.ts';

const TITLES: Readonly<Record<HeldItem['kind'], string>> = {
  manager: 'as a manager, the CA key and every other credential of that time',
  secret: 'secret',
  certificate: 'certificate of',
  custom_tls: 'custom certificate of',
  accounts: 'password hashes in the secret',
  registry: 'registry login',
  storage: "backup storage's",
  repository: 'backup repository',
  settings: 'environment and configs of',
};

/** Deployers choose some of these words, and an admin pastes the line into a shell. */
const command = (...words: string[]) =>
  words.map((word) => (/^[\w@=,./:-]+$/.test(word) ? word : quoteWord(word))).join(' ');

/** Detached, because a service that is tied to the lost node would block the remaining steps. */
const updateService = (...words: string[]) => `shoal service update -d ${command(...words)}`;

/** The new secret gets the old one's files, so that the application finds it. */
function listSecretSteps({ name, services, sameAs, files = {}, labels = {} }: HeldItem): string[] {
  if (sameAs && services.length === 0) return [`shoal secret rm ${command(name)}`];
  const next = `${name.slice(0, 60)}-new`;
  const field = (text: string) => (/[",]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  const update = (service: string) => {
    const added = (files[service] ?? []).flatMap(({ name: target, uid, gid, mode }) => [
      '--secret-add',
      [
        `source=${next}`,
        `target=${target}`,
        `uid=${uid || 0}`,
        `gid=${gid || 0}`,
        `mode=0${mode.toString(8)}`,
      ]
        .map(field)
        .join(),
    ]);
    return updateService('--secret-rm', name, ...added, service);
  };
  const flags = Object.entries(labels).flatMap((pair) => ['--label', pair.join('=')]);
  return [
    `shoal secret create ${command(...flags, next)} FILE`,
    ...services.map(update),
    `shoal secret rm ${command(name)}   # once no update needs a rollback`,
  ];
}

function listSteps(item: HeldItem): string[] {
  const { kind, name, state, services } = item;
  // A manager's entry is retired with the CA key alone, so its other steps remain.
  if (state === 'retired' && kind !== 'manager')
    return ['# the swarm no longer uses this version: make sure that nothing accepts its values'];
  switch (kind) {
    case 'manager':
      return [
        state === 'retired' ? '# the CA key has been replaced' : 'shoal swarm ca --rotate',
        'shoal swarm unlock-key --rotate   # with autolock',
        'shoal https rotate',
        'shoal https revoke   # once the new certificates are issued',
        '# replace all secrets, registry logins, alert webhooks and the backup repository, even if they are not listed',
      ];
    case 'secret':
      return listSecretSteps(item);
    case 'certificate':
      return (state === 'current' ? ['renew', 'revoke'] : ['revoke']).map(
        (verb) => `shoal https ${command(verb, name)}`,
      );
    case 'custom_tls':
      return [
        'shoal secret create SECRET FILE   # a new certificate with a new key',
        ...services.map((one) =>
          updateService('--label-add', 'shoal.http.certificate=SECRET', one),
        ),
        '# once no name is served with the old certificate, revoke it at its issuer, and remove its secrets',
      ];
    case 'accounts':
      return [
        'shoal secret create SECRET FILE   # new passwords',
        ...services.map((one) => updateService('--label-add', 'shoal.http.auth=SECRET', one)),
      ];
    case 'registry':
      return [
        `docker login ${command(name.slice(name.lastIndexOf('@') + 1))}   # after you have replaced the password at the registry`,
        ...services.map((one) => updateService('--with-registry-auth', one)),
      ];
    case 'storage':
      return ["# delete this key at the storage, and give a new one to 'shoal backup setup'"];
    case 'repository':
      return [
        'shoal backup setup --password-file FILE NEW_REPOSITORY   # a new password alone does not change its key',
        'shoal backup run',
      ];
    case 'settings':
      return ['# if they contain a password, change it and deploy the service again'];
  }
}

function formatTitle({ kind, name, parts, sameAs }: HeldItem): string {
  const title = `${TITLES[kind]} ${name}`.trimEnd() + (parts ? `: ${parts.join(', ')}` : '');
  return sameAs ? `${title}, with a value from the ${TITLES[sameAs.kind]} ${sameAs.name}` : title;
}

export function formatExposure({ id, hostname, isComplete, items }: ExposureReport): string {
  const lines = [
    items.length > 0
      ? `If ${hostname} (${id}) or its disk is in other hands, replace what it has received:`
      : `No credentials are recorded for ${hostname} (${id}).`,
    ...items.flatMap((item) => [
      `  ${formatTitle(item)}`,
      ...listSteps(item).map((step) => `    ${step}`),
    ]),
  ];
  if (items.some(({ kind }) => kind === 'secret'))
    lines.push(
      'For a stack, put the new values into its files too, or its next deployment restores the old ones.',
    );
  if (!isComplete)
    lines.push(
      'The list lacks tasks that were deleted before the swarm began this record, and assumes that the node took part in backups.',
    );
  return lines.map((line) => printable(line)).join('\n');
}

const readExposure = async (client: AgentClient, ref: string) =>
  (await client.call('GET', `/shoal/v1/exposure/${encodeURIComponent(ref)}`)) as ExposureReport[];

/** Returns the report that `node rm` prints, or `undefined` if the node has certainly received nothing. */
export async function describeExposure(
  client: AgentClient,
  nodeId: string,
): Promise<string | undefined> {
  const [held] = await readExposure(client, nodeId);
  return held && (held.items.length > 0 || !held.isComplete) ? formatExposure(held) : undefined;
}

export function addExposureCommand(node: ShoalCommand): void {
  node
    .command('exposure')
    .argument('<node>', 'a current or removed node, by id or hostname')
    .description('List the credentials that a node has received, and how to replace them')
    .option('--json', 'print JSON')
    .examples('shoal node exposure till-7')
    .agentAction(async (ref: string, flags: SocketFlags<'json'>) => {
      const reports = await readExposure(createAgentClient(flags), ref);
      if (flags.json) printJson(reports);
      else console.log(reports.map(formatExposure).join('\n\n'));
    });
}
