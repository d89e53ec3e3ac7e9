/** `GET /shoal/v1/https/routes` lists these. */
export interface RouteStatus {
  readonly host: string;
  readonly path: string;
  readonly service: string;
  readonly port: number;
  readonly certificate: 'auto' | 'own' | 'none';
  readonly scheme: 'http' | 'https';
  /** A name is `changing` while a proxy loads a change of it, or of a name in the same part of the digest. An `uncertified` name responds with 503 until it has its certificate. */
  readonly state: 'served' | 'changing' | 'uncertified' | 'unserved';
  readonly reason?: string | undefined;
  /** The name stays `unserved` until a user changes a label. */
  readonly isFinal?: true | undefined;
  readonly protocol?: 'h2c' | undefined;
  readonly redirectTo?: string | undefined;
  readonly trustedProxies?: readonly string[] | undefined;
  /** `allowFrom` and `auth`, the name of a secret, may be those of a shorter path. */
  readonly allowFrom?: readonly string[] | undefined;
  readonly auth?: string | undefined;
}
