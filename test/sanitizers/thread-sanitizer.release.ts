// @covers src/dataplane/native
import t from 'tap';
import { sanitizerSuites } from './suites.js';

sanitizerSuites(t, 'thread');
