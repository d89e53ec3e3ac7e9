import t from 'tap';
import { StackFiles } from '../../../src/api/core/stack-files.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';

const SHOP = [`${NAMESPACE_LABEL}=shop`];
const createSpec = (name: string, stack = 'shop') =>
  serviceSpec(name, {
    labels: { [NAMESPACE_LABEL]: stack },
    task: { container: { image: 'host', mounts: [{ type: 'volume', source: 'd', target: '/d' }] } },
  });

t.test('a file is the writes that follow a listing of the stack on one connection', async (t) => {
  const [files, connection, worker] = [new StackFiles(), {}, createSpec('worker')];
  files.onWritten(connection, createSpec('earlier'));
  files.onRead(connection, SHOP);
  files.onWritten(connection, createSpec('web'));
  files.onWritten(connection, createSpec('stranger', 'blog'));
  t.strictSame(files.listWritten(connection, worker), ['web']);
  t.equal(files.listWritten({}, worker), undefined, 'another connection');
  files.onRead(connection, SHOP);
  t.strictSame(files.listWritten(connection, worker), [], 'the next deployment');
  files.onRead(connection);
  t.equal(files.listWritten(connection, worker), undefined, 'service scale or service update');
});
