// Only type-checked, in a project without @types/node.
import { type ExecResult, LabError, startLab } from 'shoal/lab';

await using lab = await startLab({ nodes: 3, engine: 'docker' });
await lab.deploy(['compose.yml'], { stack: 'shop' });
await lab.inject('pause task:db.1', { fault: 'partition service:db', topology: 'bridge' });
export const result: ExecResult = await lab.exec('node1', ['true'], { timeoutMs: 1 });
export const count: number | undefined = (await lab.heal())[0]?.affected?.count;
export const isDisposed = (error: unknown) =>
  error instanceof LabError && error.code === 'LAB_DISPOSED';
// @ts-expect-error: no such topology
await lab.inject({ fault: 'partition service:db', topology: 'ring' });
// @ts-expect-error: no such option
await startLab({ node: 3 });
