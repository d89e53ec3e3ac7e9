import * as api from 'shoal/lab';
import { test } from 'vitest';
import checkPartition from './partition.cjs';

test('a partition blocks requests', { timeout: 240_000 }, () => checkPartition(api));
