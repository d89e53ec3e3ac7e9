// @covers src/runtime/engine
import { DOCKER_20 } from './engines.js';
import { testPlatform } from './platform.js';

testPlatform('Docker 20.10', { engine: DOCKER_20, info: { ServerVersion: /^20\.10\./ } });
