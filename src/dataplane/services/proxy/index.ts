export type { ProxyDriver, TakeSocket } from './core/proxy-driver.js';
export { Ingress, type IngressOptions, type IngressStats } from './io/ingress.js';
export { type NativeDriverOptions, NativeProxyDriver, proxyThreads } from './io/native-driver.js';
export { type NamespaceSockets, PortableProxyDriver } from './io/portable-driver.js';
