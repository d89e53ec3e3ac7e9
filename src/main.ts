import { MEMORY_ENVIRONMENT, setV8Flags } from './base/io/memory-settings.ts';

const COMMON = [
  '--version',
  '-v',
  'version',
  'service',
  'network',
  'swarm',
  'secret',
  'config',
  'dial-stdio',
];
const [, , word = ''] = process.argv;
// The sources have no bundle that `runPart` could hand over to.
const isBundled = !import.meta.url.includes('/src/main.');

// Child processes do not inherit the agent's settings.
if (process.env['SHOAL_LEAN']) for (const name in MEMORY_ENVIRONMENT) delete process.env[name];
if (word === 'agent') {
  setV8Flags('tuned');
  await import('./run-agent.ts');
} else if (isBundled && COMMON.includes(word)) await import('./run-common.ts');
else if (isBundled && word === 'lab') await import('./run-lab.ts');
else await import('./run-cli.ts');
