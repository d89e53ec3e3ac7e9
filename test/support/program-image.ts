import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { makeTempDir } from './cleanup/index.js';

export interface ProgramImage {
  readonly image: string;
  /** This program of the machine becomes the file `path` of the image. */
  readonly program: string;
  readonly path: string;
  readonly folders?: readonly string[];
  readonly files?: Readonly<Record<string, string>>;
  /** These are instructions of a Dockerfile. */
  readonly changes: readonly string[];
}

/** Gives each engine an image with one real program and its libraries, because no image can be pulled. */
export function importProgramImage(
  engineSockets: readonly string[],
  { image, program, path, folders = [], files = {}, changes }: ProgramImage,
): void {
  const folder = makeTempDir('shoal-image-');
  try {
    const root = join(folder, 'root');
    const copy = (from: string, to: string) => {
      mkdirSync(dirname(join(root, to)), { recursive: true });
      cpSync(realpathSync(from), join(root, to));
    };
    copy(program, path);
    // ldd omits the loader for a program without libraries.
    const libraries = spawnSync('ldd', [program, '/bin/true'], { encoding: 'utf8' }).stdout;
    for (const [, library = ''] of libraries.matchAll(/(\/\S+) \(0x/g)) copy(library, library);
    for (const name of folders) mkdirSync(join(root, name), { recursive: true });
    for (const [name, text] of Object.entries(files)) writeFileSync(join(root, name), text);
    const tar = join(folder, 'root.tar');
    execFileSync('tar', ['-C', root, '-cf', tar, '.']);
    const flags = ['ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin', ...changes].flatMap((one) => [
      '-c',
      one,
    ]);
    for (const socket of engineSockets)
      execFileSync('docker', ['-H', `unix://${socket}`, 'import', ...flags, tar, image]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
