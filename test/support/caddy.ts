import { execFileSync, spawnSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { importImage } from './image.ts';

/** An engine asks no registry for this name, because port 1 of its loopback is closed. */
export const CADDY_IMAGE = 'localhost:1/shoal-test/caddy:2';

export interface Caddy {
  readonly path: string;
  readonly version: string;
  /** Caddy has `stream_close_delay` from 2.7 on. */
  readonly keepsWebSockets: boolean;
}

/** Returns each `caddy` in PATH, the newest first. */
export function findCaddies(): Caddy[] {
  const found = spawnSync('which', ['-a', 'caddy'], { encoding: 'utf8' }).stdout.split('\n');
  const paths = found.filter((path) => path !== '');
  return [...new Set(paths.map((path) => realpathSync(path)))]
    .map((path) => {
      const output = execFileSync(path, ['version'], { encoding: 'utf8' });
      const [version = '2.99', minor = '99'] = /2\.(\d+)\.\d+/.exec(output) ?? [];
      return { path, version, keepsWebSockets: Number(minor) >= 7 };
    })
    .sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }));
}

/** Gives each engine an image with the real Caddy, laid out like the official one. The default is the newest Caddy. */
export function importCaddyImage(
  engineSockets: readonly string[],
  { image = CADDY_IMAGE, program = findCaddies()[0]?.path ?? '' } = {},
): void {
  importImage(engineSockets, image, {
    hasBusybox: false,
    programs: [program],
    directories: ['config/caddy', 'data/caddy', 'etc/caddy', 'srv', 'tmp'],
    files: { 'etc/caddy/Caddyfile': ':80 {\n\trespond "Caddy works!"\n}\n' },
    changes: [
      'CMD ["caddy","run","--config","/etc/caddy/Caddyfile","--adapter","caddyfile"]',
      // podman takes one variable or port for each change.
      'ENV XDG_CONFIG_HOME=/config',
      'ENV XDG_DATA_HOME=/data',
      'WORKDIR /srv',
      ...['80', '443', '443/udp', '2019'].map((port) => `EXPOSE ${port}`),
    ],
  });
}
