// Reads a file into the page cache, then adds entries of 2 kB to a map, and prints how many it has.
import { execFileSync } from 'node:child_process';
import { BpfMap, createMap } from '../../../src/dataplane/kernel/io/bpf.ts';

const [file = '', count] = process.argv.slice(2);
const shape = { type: 'hash', keyBytes: 4, valueBytes: 2000, entriesMax: Number(count) } as const;
const map = new BpfMap(createMap('test', shape), shape);
const [key, value] = [Buffer.alloc(shape.keyBytes), Buffer.alloc(shape.valueBytes)];
execFileSync('cat', [file], { stdio: 'ignore' });
for (let i = 0; i < shape.entriesMax; i++) {
  key.writeUInt32LE(i);
  map.set(key, value);
}
process.stdout.write(`${map.entries().length}\n`);
