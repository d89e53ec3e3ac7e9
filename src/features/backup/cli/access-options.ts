/** Separate from `access-flags.ts`, so that `shoal node` starts without loading the schemas. */
import type { ShoalCommand } from '../../../cli/command-tree.ts';

export const addAccessOptions = (command: ShoalCommand) =>
  command
    .option(
      '--password-file <file>',
      "file with the repository's password, or '-' for standard input",
    )
    .option(
      '--s3-credentials <file>',
      "file with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or '-' for standard input",
    )
    .option('--ssh-key <file>', "private key for the SFTP server, or '-' for standard input")
    .option('--ssh-host-key <file>', "the SFTP server's public keys, or '-' for standard input")
    .option('--image <image>', 'image with restic, or host for the restic installed on each node')
    .acceptsDash(
      'text-input',
      '--password-file',
      '--s3-credentials',
      '--ssh-key',
      '--ssh-host-key',
    );
