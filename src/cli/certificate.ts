import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { usage } from './error.js';
import { clientOf, SOCKET_FLAG } from './flags.js';

interface CertificateFlags {
  readonly out: string;
  readonly name: string;
  readonly days: string;
  readonly socket?: string;
}

/** Writes the files under the names that the docker CLI expects in `DOCKER_CERT_PATH`. */
async function issue(flags: CertificateFlags): Promise<void> {
  const days = Number(flags.days);
  if (!Number.isInteger(days) || days < 1)
    throw usage(`--days must be a positive integer, not '${flags.days}'`);
  const client = clientOf(flags);
  const body = { name: flags.name, days };
  const made = await client.call('POST', '/shoal/v1/client-certificate', body);
  const folder = resolve(flags.out);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  writeFileSync(join(folder, 'ca.pem'), made.caPem);
  writeFileSync(join(folder, 'cert.pem'), made.certPem);
  writeFileSync(join(folder, 'key.pem'), made.keyPem, { mode: 0o600 });
  console.log(`Wrote ca.pem, cert.pem and key.pem to ${folder}, valid for ${days} days. To use them:

  export DOCKER_HOST=tcp://MANAGER:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=${folder}

Keep key.pem secret: it grants root access to every manager that runs with --tls-address.`);
}

export function addCertificateCommand(program: Command): void {
  program
    .command('certificate')
    .description('Issue a client certificate for the Docker API over TLS')
    .requiredOption('--out <folder>', 'folder for ca.pem, cert.pem and key.pem')
    .option('--name <name>', 'name of the client, shown in the log', 'client')
    .option('--days <n>', 'validity in days', '365')
    .option(...SOCKET_FLAG)
    .addHelpText(
      'after',
      `
The certificate is valid for all managers whose agent runs with --tls-address, for example 0.0.0.0:2376.

Examples:
  shoal certificate --out ~/.docker/swarm
  shoal certificate --out ./ci --name ci --days 30`,
    )
    .action(issue);
}
