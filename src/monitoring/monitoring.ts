import { Kind, MONITORING } from '../../protocols/monitoring/constants.ts'
import { stoppedError } from '../base/stopped-error.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type * as Observing from './observer/index.ts'
import { ObserverLink, type ObserverLinkComponents } from './reporter/observer-link.ts'
import { Reporter, type ReportSource } from './reporter/reporter.ts'
import type { MeshObserver } from './types.ts'

export type ObserverModule = typeof Observing

export interface MonitoringComponents extends ObserverLinkComponents, Omit<Observing.CollectorComponents, 'reporter'> {
  source: ReportSource
  observing: ObserverModule | undefined
}

/** A share in the node's collector. The reports stop when the last one is released. */
export interface Lease {
  readonly collector: Observing.Collector
  release(): void
}

/**
 * Both ends of `protocols/monitoring`. Inbound links get this node's reports. Outbound links belong to the collector,
 * which is loaded on first use and shared by all observers and report subscriptions of the node.
 */
export class Monitoring implements LinkHandler {
  readonly protocol = MONITORING
  readonly lanes = ['normal'] as const
  readonly counted: ReadonlySet<number> = new Set(Object.values(Kind))
  readonly reporter: Reporter
  readonly #components: MonitoringComponents
  readonly #inbound = new WeakMap<Link, ObserverLink>()
  readonly #startedAt: number
  #collector: Observing.Collector | undefined
  #leases = 0
  #lastId = 0
  #stopped = false

  constructor(components: MonitoringComponents) {
    this.#components = components
    this.#startedAt = components.clock.now()
    this.reporter = new Reporter(components)
    components.links.register(this)
  }

  async observe(): Promise<MeshObserver> {
    const { Observer } = await this.#load()
    await this.#components.membership.whenJoined()
    const lease = await this.lease()
    const observer = new Observer(lease.collector, this.#components.clock, lease.release)
    await lease.collector.answered
    return observer
  }

  /** `listener` receives every report from now on. Rejects with `ERR_STOPPED`. */
  async lease(listener?: Observing.ReportListener): Promise<Lease> {
    const { Collector } = await this.#load()
    if (this.#stopped) throw stoppedError()
    const collector = (this.#collector ??= new Collector({ ...this.#components, reporter: this.reporter }))
    const unlisten = collector.onReport(listener ?? (() => {}))
    if (this.#leases++ === 0) collector.start()
    const release = (): void => {
      if (!unlisten() || --this.#leases > 0) return
      collector.stop()
      this.#collector = undefined
    }
    return { collector, release }
  }

  /** The node keeps reporting while it drains. It stops observing, so that its links can become idle. */
  drain(): void {
    this.reporter.phase = 'draining'
    this.#collector?.stop()
  }

  stop(): void {
    this.#stopped = true
    this.#collector?.stop()
    this.reporter.stop()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    if (this.#stopped) link.consumed(body.length)
    else if (link.direction === 'inbound') this.#observerAt(link).frame(kind, body)
    else {
      // Reports can still be in flight after the last observer has closed.
      this.#collector?.frame(link, kind, body)
      link.consumed(body.length)
    }
  }

  closed(link: Link, error?: Error): void {
    const observer = this.#inbound.get(link)
    if (observer !== undefined) this.reporter.unwatch(observer)
    if (link.direction === 'outbound') this.#collector?.closed(link, error)
  }

  #observerAt(link: Link): ObserverLink {
    let observer = this.#inbound.get(link)
    if (observer === undefined) {
      observer = new ObserverLink(link, this.reporter, this.#components, () => `${this.#startedAt}-${++this.#lastId}`)
      this.#inbound.set(link, observer)
    }
    return observer
  }

  async #load(): Promise<ObserverModule> {
    return this.#components.observing ?? import('./observer/index.ts')
  }
}
