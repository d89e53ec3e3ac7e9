const { test } = require('node:test');
const checkPartition = require('./partition.cjs');

test('a partition blocks requests', () => checkPartition(require('shoal/lab')));
