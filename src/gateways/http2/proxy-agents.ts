/** Bounded cache of the proxy agents that send on behalf of HTTP callers. */

import type { Agent } from '../../agent/agent.ts'
import { FairMap } from '../../base/core/collections/bounded-map.ts'
import type { GatewayComponents } from '../gateway.ts'

const MAX_PROXIES = 1_024
/** A proxy agent is replaced after this many events, because it caches targets and types that the caller controls. */
const MAX_EVENTS_PER_PROXY = 16_384

interface ProxyEntry {
  readonly caller: string
  readonly source: string
  readonly agent: Agent
  left: number
}

/** There is one agent per caller and event source, because CloudEvents ids are unique only within a source. */
export class ProxyAgents {
  readonly #components: Pick<GatewayComponents, 'proxyAgent'>
  readonly #entries = new FairMap<string, ProxyEntry>(MAX_PROXIES, ({ caller }) => caller)
  /** The most recently used entry, which is usually the next one needed. */
  #last: ProxyEntry | undefined

  constructor(components: Pick<GatewayComponents, 'proxyAgent'>) {
    this.#components = components
  }

  as(caller: string, source: string): Agent {
    const last = this.#last
    const isLast = last !== undefined && last.source === source && last.caller === caller
    const entry = isLast ? last : this.#entryOf(caller, source)
    if (--entry.left > 0) this.#last = entry
    else {
      this.#last = undefined
      this.#entries.delete(keyOf(caller, source))
    }
    return entry.agent
  }

  #entryOf(caller: string, source: string): ProxyEntry {
    const key = keyOf(caller, source)
    const known = this.#entries.get(key)
    if (known !== undefined) return known
    const entry = {
      caller,
      source,
      agent: this.#components.proxyAgent(caller, { source, hops: 1 }),
      left: MAX_EVENTS_PER_PROXY
    }
    this.#entries.set(key, entry)
    return entry
  }
}

function keyOf(caller: string, source: string): string {
  return `${caller}\n${source}`
}
