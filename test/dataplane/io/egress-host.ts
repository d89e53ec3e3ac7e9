import {
  EgressBridge,
  guardDataPort,
  removeDataPortGuard,
} from '../../../src/dataplane/io/index.js';

/** What an agent does to its host, run inside the host's namespace: `start [PID]` or `leave`. */
const [command, pid] = process.argv.slice(2);
const bridge = new EgressBridge([4789, 7946]);
if (command === 'start') {
  await guardDataPort(4789, ['overlay0', 'odd"name']);
  await bridge.adopt();
  if (pid !== undefined) await bridge.join(`/proc/${pid}/ns/net`);
} else {
  await bridge.remove();
  await removeDataPortGuard();
}
