/** DNS resolution for multiaddrs. */

import dns, { type LookupAddress } from 'node:dns'
import type { Connection, Transport } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { untilAborted } from '../errors.ts'
import { raceIps } from './ip-race.ts'

const DNS_FAMILIES: Readonly<Record<string, number>> = { dns: 0, dns4: 4, dns6: 6 }
/** Protocols that check the server's certificate against the name. */
const TLS_PROTOCOLS = new Set(['tls', 'wss', 'https'])
/** A slow name delays the other bootstrap addresses by at most this long. */
const EXPAND_TIMEOUT_MS = 1_000

interface DnsName {
  readonly host: string
  readonly family: number
}

/** A transport that sends the name to the server. It dials the address as given, with the resolved `ip` as an option. */
export interface VirtualHostTransport extends Transport {
  /** A proxy resolves the name itself, and this host may be unable to. */
  usesProxy(address: Multiaddr): boolean
}

export type VirtualHostDialOptions = Parameters<Transport['dial']>[1] & { readonly ip?: string }

/** Resolves the DNS names in multiaddrs for all transports. Concurrent lookups are shared, and nothing is cached. */
export class NameResolver {
  readonly #checkDial: (host: string, ip: string) => void
  readonly #inFlight = new Map<string, Promise<LookupAddress[]>>()
  #virtualHosts: VirtualHostTransport | undefined

  /** `checkDial` throws if the address must not be dialled. */
  constructor(checkDial: (host: string, ip: string) => void) {
    this.#checkDial = checkDial
  }

  /** Makes the transport race the permitted addresses of a name. */
  attach(transport: Transport | VirtualHostTransport): Transport {
    const dial: (address: Multiaddr, options: VirtualHostDialOptions) => Promise<Connection> =
      transport.dial.bind(transport)
    const keepsName = 'usesProxy' in transport
    if (keepsName) this.#virtualHosts = transport
    transport.dial = async (address, options) => {
      const name = nameOf(address)
      if (name === undefined || (keepsName && transport.usesProxy(address))) return dial(address, options)
      const records = await this.#lookUp(name, options.signal)
      if (usesTls(address) && !keepsName) {
        // The transport needs the name and picks an address itself, so all of them must be permitted.
        for (const record of records) this.#checkDial(name.host, record.address)
        return dial(address, options)
      }
      const dials = dialOrder(records).map((record) => async (each: VirtualHostDialOptions) => {
        this.#checkDial(name.host, record.address)
        return keepsName ? dial(address, { ...each, ip: record.address }) : dial(withIp(address, record), each)
      })
      return dials.length === 1 ? dials[0]!(options) : raceIps(dials, options)
    }
    return transport
  }

  /** Returns one address per record if the name stands for several hosts, and otherwise `target` itself. */
  async expand(target: string): Promise<string[]> {
    try {
      const address = multiaddr(target)
      const name = nameOf(address)
      if (name === undefined || usesTls(address) || target.includes('/p2p/')) return [target]
      if (this.#virtualHosts?.dialFilter([address]).length) return [target]
      const records = await this.#lookUp(name, AbortSignal.timeout(EXPAND_TIMEOUT_MS))
      // One record per IP family is a single host.
      if (new Set(records.map(({ family }) => family)).size === records.length) return [target]
      return records.map((record) => withIp(address, record).toString())
    } catch {
      // Dialling the target reports the error.
      return [target]
    }
  }

  #lookUp({ host, family }: DnsName, signal: AbortSignal): Promise<LookupAddress[]> {
    const key = `${family} ${host}`
    let lookup = this.#inFlight.get(key)
    if (lookup === undefined) {
      lookup = new Promise<LookupAddress[]>((resolve, reject) => {
        dns.lookup(host, { family, all: true }, (error, records) => (error ? reject(error) : resolve(records)))
      }).finally(() => this.#inFlight.delete(key))
      this.#inFlight.set(key, lookup)
    }
    return untilAborted(lookup, `Resolving ${host}`, signal)
  }
}

/** Undefined for a relayed address: its name belongs to the relay, which is dialled separately. */
function nameOf(address: Multiaddr): DnsName | undefined {
  const [first, ...rest] = address.getComponents()
  if (first?.value === undefined || rest.some(({ name }) => name === 'p2p-circuit')) return undefined
  const family = DNS_FAMILIES[first.name]
  return family === undefined ? undefined : { host: first.value, family }
}

function usesTls(address: Multiaddr): boolean {
  return address.getComponents().some(({ name }) => TLS_PROTOCOLS.has(name))
}

function withIp(address: Multiaddr, record: LookupAddress): Multiaddr {
  return multiaddr(`/ip${record.family}/${record.address}`).encapsulate(multiaddr(address.getComponents().slice(1)))
}

/** IPv4 first, from a random start, which spreads the dials over the hosts. */
function dialOrder(records: readonly LookupAddress[]): LookupAddress[] {
  const start = Math.floor(Math.random() * records.length)
  return [...records.slice(start), ...records.slice(0, start)].sort((a, b) => a.family - b.family)
}
