// @covers src/tools/faults src/tools/lab
import t from 'tap';
import { testVerdicts } from './consistency.js';

testVerdicts(t, 'quorum');
