/** `GET /shoal/v1/https/routes` lists these. */
export interface RouteStatus {
  readonly host: string;
  readonly path: string;
  readonly service: string;
  readonly port: number;
  readonly certificate: 'auto' | 'own' | 'none';
  readonly scheme: 'http' | 'https';
  /** While a proxy loads any change, all names are `changing`. An `uncertified` name is served by plain HTTP until it has its certificate. */
  readonly state: 'served' | 'changing' | 'uncertified' | 'unserved';
  readonly reason?: string | undefined;
}
