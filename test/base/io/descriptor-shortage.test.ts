import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';

/** Runs `work` in a timer of a process without a free descriptor. */
function runShort(work: string): string {
  const module = join(packageRoot(), 'src/base/io/descriptor-shortage.ts');
  const source = `
    const say = (word) => void fs.writeSync(1, word);
    require(${JSON.stringify(module)}).surviveDescriptorShortage(() => say('short'), () => say('bug'));
    void [os, net, child_process];
    try { for (;;) fs.openSync('/dev/null'); } catch {}
    setTimeout(() => { ${work} });`;
  const command = ['-c', 'ulimit -n 64 && exec "$@"', 'sh', process.execPath, '-e', source];
  return spawnSync('sh', command, { encoding: 'utf8' }).stdout;
}

t.test('a lack of descriptors is told from a bug in all its forms', async (t) => {
  for (const [work, expected] of Object.entries({
    'os.networkInterfaces()': 'short',
    'fs.readFileSync("/dev/null")': 'short',
    'fs.promises.readFile("/dev/null")': 'short',
    'child_process.spawn("true")': 'short',
    'try { process.memoryUsage() } catch (cause) { throw new Error("wrapped", { cause }) }':
      'short',
    'undefined.field': 'bug',
    'Promise.reject("EMFILE")': 'bug',
  }))
    t.equal(runShort(work), expected, work);
});
