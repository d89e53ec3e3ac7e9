import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessage } from '../base/error.ts';
import { quoteWords } from '../base/shell-words.ts';
import { type Credential, hasExpired, type IssuedCredential } from '../model/access.ts';
import {
  type AuthorizedKey,
  fingerprintOf,
  formatAuthorizedKey,
  type OpenKeyInstaller,
} from './authorized-keys.ts';
import { parseAgentAddress, SOCKET_DEFAULT } from './client/address.ts';
import { refusalStatus } from './client/agent-client.ts';
import type { ShoalCommand } from './command-tree.ts';
import { readText } from './compose/read-text.ts';
import { forEachArgument } from './each.ts';
import { refusedWith, unfinished, usage } from './error.ts';
import {
  addOptions,
  createAgentClient,
  type FlagValues,
  parseDaysFlag,
  repeatable,
  type SocketFlags,
} from './flags.ts';
import { shortId } from './format/units.ts';
import { formatTable, printJson } from './output.ts';
import { parseSshPublicKeys, type SshPublicKey } from './ssh-public-keys.ts';

const ROLE_FLAG = ['--role <role>', 'viewer, deployer or admin'] as const;
const COMMON_FLAGS = [
  ['--name <name>', "name of the client, shown by 'shoal access ls' and in the history", 'client'],
  repeatable('--stack <name>', 'stack that a deployer may change'),
  repeatable('--grant <kind=name>', 'extra permission for a deployer, such as port=25'),
] as const;

type IssueFlags = FlagValues<typeof COMMON_FLAGS> & { readonly role: string };
type SshKeyFlags = IssueFlags & SocketFlags<'install' | 'shell'>;

const PUBLIC_KEY_BYTES_MAX = 1 << 20;

const describeHolder = ({ name, role, stack = [], grant = [] }: IssueFlags) => ({
  name,
  role,
  stacks: stack,
  grants: grant,
});

/** Writes the files under the names that the docker CLI expects in `DOCKER_CERT_PATH`. */
async function issueCertificate(flags: IssueFlags & { out: string; days: string }): Promise<void> {
  const days = parseDaysFlag(flags.days);
  const isAdmin = flags.role === 'admin' && !flags.stack && !flags.grant;
  const body = { ...describeHolder(flags), kind: 'certificate', days };
  const issued = await createAgentClient(flags).call('POST', '/shoal/v1/credentials', body);
  const { id = '', caPem = '', certPem = '', keyPem = '' } = issued;
  const folder = resolve(flags.out);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  writeFileSync(join(folder, 'ca.pem'), caPem);
  writeFileSync(join(folder, 'cert.pem'), certPem);
  writeFileSync(join(folder, 'key.pem'), keyPem, { mode: 0o600 });
  console.log(`Wrote ca.pem, cert.pem and key.pem to ${folder}, valid for ${days} days. To use them:

  export DOCKER_HOST=tcp://MANAGER:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=${quoteWords([folder])}

Keep key.pem secret: it grants ${isAdmin ? 'root access to' : `the role ${flags.role} on`} every manager that runs with --tls-address.
To revoke it: shoal access revoke ${shortId(id)}`);
}

function readPublicKeys(file: string): SshPublicKey[] {
  try {
    return parseSshPublicKeys(readText(file, PUBLIC_KEY_BYTES_MAX, false));
  } catch (error) {
    const source = file === '-' ? 'standard input' : `'${file}'`;
    throw usage(`cannot read a public key from ${source}: ${errorMessage(error)}`);
  }
}

async function addSshKeys(
  file: string,
  flags: SshKeyFlags,
  openKeys: OpenKeyInstaller,
): Promise<void> {
  const keys: AuthorizedKey[] = [];
  for (const key of readPublicKeys(file)) keys.push(await addSshKey(key, flags));
  if (!flags.install && !flags.shell)
    console.error(
      "Add this line to ~/.ssh/authorized_keys on each manager, for a user who may open the agent's socket, or repeat the command with --install.",
    );
  else if (!(await (await openKeys(createAgentClient(flags))).install({ keys })))
    throw unfinished(
      'the key is registered, but was not installed on every host: fix the errors above, and repeat the command',
    );
  console.error(`To revoke it: shoal access revoke ${keys.map(({ id }) => shortId(id)).join(' ')}`);
}

async function addSshKey(
  { type, base64 }: SshPublicKey,
  flags: SshKeyFlags,
): Promise<AuthorizedKey> {
  const client = createAgentClient(flags);
  const endpoint = parseAgentAddress(client.socketPath, process.env);
  const path = endpoint.kind === 'tcp' ? SOCKET_DEFAULT : endpoint.path;
  if (/\p{Cc}/u.test(path)) throw usage("the socket's path has a control character: rename it");
  const publicKey = `${type} ${base64}`;
  const shell = flags.shell ? ({ hasShell: true } as const) : undefined;
  const body = {
    ...describeHolder(flags),
    kind: 'ssh',
    fingerprint: fingerprintOf(publicKey),
    ...shell,
  };
  const route = `/shoal/v1/credentials?${new URLSearchParams({ publicKey })}`;
  const { id = '' } = (await client.call('POST', route, body)) as IssuedCredential;
  const key = { id, name: flags.name, publicKey, ...shell };
  console.log(formatAuthorizedKey(key, path));
  return key;
}

/** The agent cannot refuse a key with a shell, so that stays listed until its lines are gone from all nodes. */
async function revoke(ref: string, flags: SocketFlags, openKeys: OpenKeyInstaller): Promise<void> {
  const client = createAgentClient(flags);
  try {
    await client.call('DELETE', `/shoal/v1/credentials/${encodeURIComponent(ref)}`);
  } catch (error) {
    if (refusalStatus(error) !== 409) throw error;
    const all = await client.call('GET', '/shoal/v1/credentials');
    const key =
      all.find(({ id }) => [id, shortId(id)].includes(ref)) ?? all.find(({ name }) => name === ref);
    if (!key?.hasShell || key.publicKey === undefined) throw error;
    if (!(await (await openKeys(client)).uninstall({ ...key, publicKey: key.publicKey })))
      throw refusedWith(
        409,
        `${ref} stays listed until its key is removed from every node: fix the errors above or remove lost nodes with 'shoal node rm', then repeat the command`,
      );
    await client.call('DELETE', `/shoal/v1/credentials/${key.id}?uninstalled=1`);
  }
}

function formatCredentials(credentials: readonly Credential[], nowMs: number): string {
  const day = (ms?: number) => (ms === undefined ? '-' : new Date(ms).toISOString().slice(0, 10));
  return formatTable(
    ['ID', 'NAME', 'KIND', 'ROLE', 'CREATED', 'EXPIRES', 'STACKS', 'GRANTS'],
    credentials.map((one) => [
      ...[
        shortId(one.id),
        one.name,
        one.hasShell ? 'ssh-shell' : one.kind,
        one.role,
        day(one.createdAtMs),
      ],
      hasExpired(one, nowMs) ? 'expired' : day(one.expiresAtMs),
      ...[one.stacks, one.grants].map((list) => list.join(',') || '-'),
    ]),
  );
}

export function addAccessCommands(program: ShoalCommand, openKeys: OpenKeyInstaller): void {
  const certificate = program
    .command('certificate')
    .description('Issue a client certificate for the Docker API over TLS')
    .requiredOption('--out <folder>', 'directory for ca.pem, cert.pem and key.pem')
    .option('--days <n>', 'validity in days', '365')
    .requiredOption(...ROLE_FLAG);
  addOptions(certificate, COMMON_FLAGS)
    .notes(
      'The certificate is valid for all managers whose agent runs with --tls-address, for example 0.0.0.0:2376.',
    )
    .examples(
      'shoal certificate --out ~/.docker/swarm --role admin',
      'shoal certificate --out ./ci --name ci --role deployer --stack shop --days 30',
    )
    .agentAction(issueCertificate);
  const access = program
    .command('access')
    .description('Add ssh keys with a role, and list and revoke keys and certificates');
  const sshKey = access
    .command('ssh-key')
    .argument('<file>', "public key, or '-' for standard input")
    .acceptsDash('text-input', '<file>')
    .description('Give an ssh key a role, and print its line for authorized_keys')
    .requiredOption(...ROLE_FLAG)
    .option('--install', 'also add the line on all managers, through your own ssh login')
    .option('--shell', "give an admin's key shell access on all nodes; implies --install");
  addOptions(sshKey, COMMON_FLAGS)
    .examples(
      'shoal access ssh-key --name ci --role deployer --stack shop --install ci.pub',
      'shoal access ssh-key --name ann --role admin --shell ann.pub',
    )
    .agentAction((file, flags) => addSshKeys(file, flags, openKeys));
  access
    .command('ls')
    .alias('list')
    .description('List the client certificates and ssh keys')
    .option('--json', 'print JSON')
    .examples('shoal access ls')
    .agentAction(async (flags: SocketFlags<'json'>) => {
      const credentials = await createAgentClient(flags).call('GET', '/shoal/v1/credentials');
      if (flags.json) printJson(credentials);
      else console.log(formatCredentials(credentials, Date.now()));
    });
  access
    .command('revoke')
    .argument('<credential...>', 'id or name')
    .description('Revoke client certificates or ssh keys, and close their connections')
    .examples('shoal access revoke ci')
    .agentAction((refs: string[], flags: SocketFlags) =>
      forEachArgument(refs, async (ref) => {
        await revoke(ref, flags, openKeys);
        console.log(ref);
      }),
    );
}
