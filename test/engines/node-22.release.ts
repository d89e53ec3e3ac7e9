// @covers src/runtime/engine src/base/io
import { DOCKER_20 } from './engines.js';
import { testPlatform } from './platform.js';

testPlatform('Node 22', { engine: DOCKER_20, info: { ServerVersion: /^20\.10\./ }, node: 22 });
