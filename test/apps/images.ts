/**
 * Stand-ins for published images, because tests pull nothing. A stand-in has only the image's configuration and
 * entrypoint. Its programs are Debian's, mounted read-only from this machine, so an import takes milliseconds.
 * A self-contained stand-in has copies of its `programs` instead, and runs an unmodified compose file.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import * as z from 'zod';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { outputOf } from '../support/run.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { type App, listServices, readYaml } from './catalog.ts';

export const CLIENT_IMAGE = 'debian:12';

/** /usr/local is not mounted: it belongs to the image. */
export const PROGRAM_MOUNTS = ['bin', 'sbin', 'lib', 'lib64', 'share']
  .map((name) => `/usr/${name}`)
  .filter(existsSync)
  .map((path) => `${path}:${path}:ro`);

const BASE = `
  chmod 755 .
  mkdir -p etc root run usr/local/bin var/lib var/log
  mkdir -m 1777 tmp var/tmp
  ln -s usr/bin usr/lib usr/lib64 .
  ln -s ../run var/run
  cp -a /etc/ld.so.cache /etc/services /etc/protocols etc
  mkdir etc/alternatives
  cp -a /etc/alternatives/{awk,which} etc/alternatives
  add_user() { echo "$1:x:$2:$2::$3:/bin/sh" >>etc/passwd; echo "$1:x:$2:" >>etc/group; install -d -o $2 -g $2 ".$3"; }
  add_java() { cp -a /etc/java-* etc; cp -a /etc/alternatives/java etc/alternatives; }
  add_user root 0 /root
  add_user nobody 65534 /nonexistent`;

/** Copies the programs named in $PROGRAMS, with their shared libraries. */
const COPY_PROGRAMS = `
  mkdir -p usr/bin usr/lib usr/lib64
  for name in $PROGRAMS; do
    cp -L /usr/bin/$name usr/bin
    for library in $(ldd /usr/bin/$name | grep -o '/[^ ]*'); do install -D $library .$library; done
  done`;

const standInSchema = z.strictObject({
  needs: z.array(z.string()).default([]),
  programs: z.array(z.string()).default([]),
  build: z.string().default(''),
  entrypoint: z.string().optional(),
  changes: z.array(z.string()).default([]),
});

function readStandIn(image: string): z.infer<typeof standInSchema> & { tag: string } {
  const [name, tag = 'latest'] = basename(image).split(':');
  const path = join(packageRoot(), 'test/apps/images', `${name}.yml`);
  return { ...standInSchema.parse(readYaml(path)), tag };
}

export const listImages = (apps: readonly App[]): string[] => [
  ...new Set([CLIENT_IMAGE, ...listServices(apps).flatMap(({ image }) => image ?? [])]),
];

/** Returns the prerequisites, for `skipUnless`. */
export const listNeeds = (apps: readonly App[]): string[] => [
  'engine',
  'iptables',
  ...listImages(apps)
    .flatMap((image) => readStandIn(image).needs)
    .map((need) => need.replace('$TOOLS', TOOLS_CACHE)),
];

export async function importStandIn(
  sockets: readonly string[],
  image: string,
  { isSelfContained = false } = {},
): Promise<void> {
  const { programs, build, entrypoint, changes, tag } = readStandIn(image);
  const root = makeTempDir('shoal-image-');
  const script = ['umask 022; cd "$0"', BASE, isSelfContained ? COPY_PROGRAMS : '', build];
  await outputOf(['bash', '-ec', script.join('\n'), root], {
    env: {
      TAG: tag,
      TOOLS: TOOLS_CACHE,
      PROGRAMS: programs.join(' '),
      STACKS: join(packageRoot(), 'test/apps/stacks'),
    },
  });
  const instructions = ['ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin', ...changes];
  if (entrypoint !== undefined) {
    const path = join(root, 'usr/local/bin/docker-entrypoint.sh');
    writeFileSync(path, `#!/bin/bash -e\n${entrypoint}`, { mode: 0o755 });
    instructions.unshift('ENTRYPOINT ["docker-entrypoint.sh"]');
  }
  const tar = join(makeTempDir('shoal-image-'), 'rootfs.tar');
  await outputOf(['tar', '--numeric-owner', '-C', root, '-cf', tar, '.']);
  const flags = instructions.flatMap((instruction) => ['-c', instruction]);
  await Promise.all(
    sockets.map((socket) =>
      outputOf(['docker', '-H', `unix://${socket}`, 'import', ...flags, tar, image]),
    ),
  );
}
