import { MEMORY_ENVIRONMENT, setV8Flags } from './base/io/memory-settings.js';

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
  await import('./run-agent.js');
} else if (isBundled && COMMON.includes(word)) await import('./run-common.js');
else if (isBundled && word === 'lab') await import('./run-lab.js');
else await import('./run-cli.js');
