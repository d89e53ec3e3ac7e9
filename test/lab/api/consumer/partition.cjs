// A user's test, which each runner in this directory wraps. It runs in a project that has installed the package.
const assert = require('node:assert/strict');

module.exports = async function checkPartition({ startLab, LabError }) {
  const lab = await startLab({ nodes: 1 });
  const request = (flags) =>
    lab.exec('service:client', `curl -fsS --noproxy web ${flags} http://web/`);
  const patiently = '--max-time 10 --retry 5 --retry-connrefused';
  try {
    await lab.deploy('compose.yml');
    assert.match((await request(patiently)).stdout, /web\.1/);

    await lab.inject('partition service:client-service:web');
    assert.notEqual((await request('--max-time 2')).exitCode, 0);
    const [fault] = await lab.heal();
    assert.ok(fault.affected.count > 0);
    assert.equal((await request(patiently)).exitCode, 0);
  } finally {
    await lab[Symbol.asyncDispose]();
  }
  await assert.rejects(
    lab.heal(),
    (error) => error instanceof LabError && error.code === 'LAB_DISPOSED',
  );
};
