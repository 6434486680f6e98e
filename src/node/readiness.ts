/** Decides what `/readyz` reports. */

import { lookup } from 'node:dns/promises'
import type { Readiness } from '../gateways/gateway.ts'
import type { Services } from './services.ts'

const DNS_ADDRESS = /^\/dns([46]?)\/([^/]+)(.*)$/

/** A node that has joined stays ready without peers. Otherwise their failure would take it out of service too. */
export class ReadinessTracker {
  readonly #services: Services
  #state: Readiness = 'starting'
  /** These two are shared by concurrent probes, which are unauthenticated and must not pile up lookups or calls. */
  #seedCheck: Promise<void> | undefined
  #survey: Promise<string | undefined> | undefined
  #wasReady = false
  #isOwnBootstrap = false

  constructor(services: Services) {
    this.#services = services
  }

  started(): void {
    if (this.#state !== 'starting') return
    this.#state = 'joining'
    this.#services.consensus.survey.beginSearch()
    this.#services.membership.joined(1).then(
      () => {
        if (this.#state === 'joining') this.#services.consensus.survey.beginSearch()
        this.#joined()
      },
      () => {}
    )
  }

  stopping(): void {
    this.#state = 'draining'
    this.#services.consensus.survey.isStopping = true
  }

  get state(): Readiness {
    return this.#state
  }

  /** Whether the node is known to have no peer to wait for. */
  get isSeed(): boolean {
    const { bootstrap, bootstrapFile } = this.#services.config
    return this.#isOwnBootstrap || (bootstrap.length === 0 && bootstrapFile === undefined)
  }

  checkSeed(): Promise<void> {
    this.#seedCheck ??= this.#checkSeed().finally(() => (this.#seedCheck = undefined))
    return this.#seedCheck
  }

  async current(): Promise<Readiness> {
    if (this.#state === 'joining') await this.checkSeed()
    const { platform, agents, consensus } = this.#services
    const isLoading = platform.isLoading?.() || (!this.#wasReady && this.#state === 'ready' && agents.awaitsGroup)
    const state = this.#state !== 'draining' && isLoading ? 'starting' : this.#state
    if (state !== 'ready') return state
    this.#wasReady = true
    this.#survey ??= consensus.survey.lag().finally(() => (this.#survey = undefined))
    const lag = await this.#survey
    return lag === undefined ? this.#state : `catching-up: ${lag}`
  }

  #joined(): void {
    if (this.#state === 'joining') this.#state = 'ready'
  }

  /** A node has no peer to wait for if every bootstrap address is its own, as in a StatefulSet of one pod. */
  async #checkSeed(): Promise<void> {
    const { config, host } = this.#services
    if (config.bootstrapFile !== undefined) return
    const isOwn = (address: string): boolean =>
      address.endsWith(`/p2p/${host.peer}`) || host.addresses().some((own) => `${own}/`.startsWith(`${address}/`))
    for (const address of config.bootstrap) {
      // On a dual-stack host, the node may listen in only one address family.
      const families = Map.groupBy(await resolve(address), (resolved) => resolved.split('/')[1])
      if (!isOwn(address) && !families.values().some((addresses) => addresses.every(isOwn))) return
    }
    this.#isOwnBootstrap = true
    this.#joined()
  }
}

/** Returns a multiaddr for each DNS record, and none if the address has no name that resolves. */
async function resolve(address: string): Promise<string[]> {
  const [, family, name, rest] = DNS_ADDRESS.exec(address) ?? []
  if (name === undefined) return []
  const records = await lookup(name, { family: Number(family), all: true }).catch(() => [])
  return records.map((record) => `/ip${record.family}/${record.address}${rest}`)
}
