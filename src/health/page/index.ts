export * from './core/lanes.ts';
export { mapMesh, type UnusualPath } from './core/node-map.ts';
export * from './core/page.ts';
export * from './io/serve-page.ts';
