/** Workers that make each call in a request of its own. */

import { WORKERS } from './cluster.ts'
import { GatewayCluster } from './gateway-cluster.ts'
import { HttpWorker } from './http-worker.ts'

export class HttpCluster extends GatewayCluster<HttpWorker> {
  readonly dialect = 'http'

  protected newWorker(name: string): HttpWorker {
    return new HttpWorker(name, this.balancer, this.ledger)
  }

  /** The worker continues at another gateway. It has no other way to hand a job over. */
  handOver(): Promise<void> {
    return this.deploy(this.chance.pick(WORKERS), 1)
  }
}
