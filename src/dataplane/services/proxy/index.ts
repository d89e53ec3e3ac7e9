export { bindAddresses } from './core/bind.ts';
export type { ProxyDriver, TakeSocket } from './core/proxy-driver.ts';
export { Ingress, type IngressOptions, type IngressStats, type RetiredFlow } from './io/ingress.ts';
export type { NamespaceSockets } from './io/listen-sockets.ts';
export { type NativeDriverOptions, NativeProxyDriver, proxyThreads } from './io/native-driver.ts';
export { listOwnAddresses } from './io/own-addresses.ts';
export { PortableProxyDriver } from './io/portable-driver.ts';
