// `node run-copy.mjs COPY SOURCE`: runs a file of `tree.mjs` as if Node had been started with its source.
import { pathToFileURL } from 'node:url';
import { CPU_COMMENT, readUsage } from '../test-cpu.mjs';

const [, copy = ''] = process.argv.splice(1, 2);
process.on('exit', () => {
  const usage = readUsage(process.pid);
  if (usage !== undefined) process.stdout.write(`${CPU_COMMENT}${usage.seconds}\n`);
});
// Subprocesses run the bundle, whose coverage is not reported, and counting would only slow them down.
delete process.env['NODE_V8_COVERAGE'];
// A listener leak or a timer's invalid delay fails the test: tap reports the exception, with the stack that caused it.
if (/\.(test|release)\.ts$/.test(process.argv[1] ?? ''))
  process.on('warning', (warning) => {
    if (/^(MaxListenersExceeded|Timeout\w+)Warning$/.test(warning.name)) throw warning;
  });
const url = pathToFileURL(copy).href;
if (process.execArgv.includes('--experimental-vm-modules')) {
  const { link } = await import('./linker.mjs');
  const module = await link(url);
  // Only now, because V8 accepts the compiled code of Node's own modules only under its default flags.
  const { setV8Flags } = await import(
    new URL('../../dist/src/base/io/memory-settings.js', import.meta.url).href
  );
  setV8Flags('tuned');
  await module.evaluate();
} else await import(url);
