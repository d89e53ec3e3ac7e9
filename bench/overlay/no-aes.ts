import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { type Build, mainOf } from '../support/other-build.ts';

/** Hides AES-NI and PCLMULQDQ from OpenSSL. A Raspberry Pi 4 lacks their ARM counterparts. */
const MASK = '~0x200000200000000';

/** Releases up to 0.6 do not pass the variable to their data process, so this module adds it for every child. */
const PASS_TO_CHILDREN = `
import { ChildProcess } from 'node:child_process';
const { spawn } = ChildProcess.prototype;
ChildProcess.prototype.spawn = function (options) {
  options.envPairs.push('OPENSSL_ia32cap=${MASK}');
  return spawn.call(this, options);
};`;

/** Returns the command of an agent whose OpenSSL sees no AES instructions. @param build Default: this checkout. */
export function commandWithoutAes(build: Build | undefined): string[] {
  return [
    'env',
    `OPENSSL_ia32cap=${MASK}`,
    process.execPath,
    ...MEMORY_FLAGS,
    ...(build ? [`--import=data:text/javascript,${encodeURIComponent(PASS_TO_CHILDREN)}`] : []),
    mainOf(build ?? { dir: packageRoot() }),
  ];
}
