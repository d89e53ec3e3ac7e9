import { DOCKER_20 } from './engines.ts';
import { testPlatform } from './platform.ts';

testPlatform('Docker 20.10', { engine: DOCKER_20, info: { ServerVersion: /^20\.10\./ } });
