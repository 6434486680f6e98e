import type { Sink } from '../../base/core/machine.ts'
import type { Topology, TopologyEffect, TopologyInput, TopologyMember } from './topology.ts'

/** ms until a request that was not answered is made again. A guess: a dial, and a round trip on a slow network. */
const PATIENCE = 5_000

/** Whom a node attaches itself to, of those that live, itself among them. */
export type Attach = (members: readonly TopologyMember[]) => readonly string[]

/**
 * An overlay in which the membership view decides: a node asks those whom it attaches itself to, and takes whoever asks it. So
 * nodes whose views differ for a moment are linked all the same.
 *
 * Invariant: a link that is not wanted any more goes only once every wanted one is there.
 */
export class Attachments implements Topology {
  readonly #attach: Attach
  /** Neighbours: true for those that we asked. */
  readonly #links = new Map<string, boolean>()
  /** Monotonic ms of the last request. */
  readonly #asked = new Map<string, number>()
  #wanted: readonly string[] = []
  #leaving = false
  /** Set by `handle` before anything else. */
  #now = 0
  #sink: Sink<TopologyEffect> = []

  constructor(attach: Attach) {
    this.#attach = attach
  }

  get neighbours(): Iterable<string> {
    return this.#links.keys()
  }

  handle(input: TopologyInput, now: number, sink: Sink<TopologyEffect>): void {
    this.#now = now
    this.#sink = sink
    if (this.#leaving) return
    switch (input.kind) {
      case 'adopt':
        for (const peer of input.peers) this.#links.set(peer, true)
        break
      case 'members':
        this.#wanted = this.#attach(input.members)
        this.#ask()
        break
      case 'tick':
        this.#ask()
        break
      case 'unreachable':
        this.#drop(input.peer)
        break
      case 'receive':
        this.#receive(input.from, input.message)
        break
      case 'leave':
        this.#leaving = true
        for (const peer of [...this.#links.keys()]) this.#part(peer, false)
        break
      case 'join':
      case 'reunited':
        break
    }
  }

  #receive(from: string, message: Extract<TopologyInput, { kind: 'receive' }>['message']): void {
    switch (message.kind) {
      // Whoever has another overlay by mistake is taken in all the same.
      case 'join':
      case 'neighbour':
        this.#sink.push({
          kind: 'send',
          to: from,
          message: { kind: 'neighbour-reply', accepted: true, full: false }
        })
        this.#add(from, false)
        break
      case 'neighbour-reply':
        if (message.accepted && this.#asked.delete(from)) this.#add(from, true)
        this.#tidy()
        break
      case 'disconnect':
        this.#drop(from)
        break
      default:
        break
    }
  }

  #ask(): void {
    for (const peer of this.#wanted) {
      if (this.#links.get(peer) === true) continue
      if (this.#now - (this.#asked.get(peer) ?? Number.NEGATIVE_INFINITY) < PATIENCE) continue
      this.#asked.set(peer, this.#now)
      this.#sink.push({ kind: 'send', to: peer, message: { kind: 'neighbour', room: 1, inherited: true } })
    }
    this.#tidy()
  }

  #tidy(): void {
    if (this.#wanted.some((peer) => !this.#links.has(peer))) return
    for (const [peer, ours] of this.#links) if (ours && !this.#wanted.includes(peer)) this.#part(peer, true)
    for (const peer of this.#asked.keys()) if (!this.#wanted.includes(peer)) this.#asked.delete(peer)
  }

  #add(peer: string, ours: boolean): void {
    if (!this.#links.has(peer)) this.#sink.push({ kind: 'neighbour-up', peer })
    this.#links.set(peer, ours || this.#links.get(peer) === true)
  }

  #part(peer: string, alive: boolean): void {
    this.#drop(peer)
    this.#sink.push({ kind: 'send', to: peer, message: { kind: 'disconnect', alive, heir: undefined } })
  }

  #drop(peer: string): void {
    if (this.#links.delete(peer)) this.#sink.push({ kind: 'neighbour-down', peer })
  }
}
