/**
 * Evaluates the dependencies on an incoming message: which must be delivered here first, and which join this host's
 * causal history.
 */

import {
  DeliveryPath,
  DestinationKind,
  deliveryPathOf,
  isDualPath,
  isRecipientList,
  tagOf,
  tagsIn
} from '../../../protocols/causality/constants.ts'
import type { Dependency, HeardDependency, IncomingStamp, Keeper } from '../../../protocols/causality/messages.ts'
import type { CausalSource, Need } from './causal-source.ts'

/** How a dependency relates to this host. Computed once per stream slot. */
const Role = { unknown: 0, host: 1, topic: 2, others: 3, ours: 4, dualPath: 5, listed: 6 } as const

/** Adds a publication to its own stamp, because later messages must follow it at its other subscribers too. */
export function publicationStamp(
  stamp: IncomingStamp,
  kind: DestinationKind,
  topic: string,
  producer: string
): IncomingStamp {
  const { epoch, number, previous, changes, count, source } = stamp
  const ownDependency = {
    kind,
    destination: topic,
    producer,
    epoch,
    number,
    role: Role.others,
    entry: undefined,
    source: undefined
  }
  const all: HeardDependency[] = new Array(count + 1)
  for (let i = 0; i < count; i++) all[i] = changes[i]!
  all[count] = ownDependency
  return {
    epoch,
    number,
    previous,
    source,
    repeats: false,
    elsewhere: false,
    keeper: undefined,
    changes: all,
    count: count + 1,
    told: count + 1
  }
}

/** A received dependency with its cached role and source. */
export type CachedDependency = Dependency & { role: number; source?: unknown }

/** Callbacks into the owner of the causal history. */
export interface TransitiveDependenciesHost {
  readonly self: string
  /** Whether this host subscribes to the topic. */
  wants(kind: DestinationKind, topic: string): boolean
  /** False if the peer is known to be gone. Its messages are then not awaited. */
  alive(peer: string): boolean
  /** Adds a delivered message's dependency to the causal history. */
  inherit(dependency: Dependency & { entry?: unknown }, now: number): void
  /** Registers deferred dependencies. `keeper.settle()` must run before the history is read. */
  later(keeper: Keeper): void
}

export class TransitiveDependencies implements Keeper {
  readonly #host: TransitiveDependenciesHost
  readonly #source: (peer: string, epoch: number, way: DeliveryPath) => CausalSource | undefined
  /** Repeated stamps whose merge was deferred. A host that only receives rarely needs to merge them. */
  readonly #unread: IncomingStamp[] = []
  #unreadAt = 0

  constructor(
    host: TransitiveDependenciesHost,
    source: (peer: string, epoch: number, way: DeliveryPath) => CausalSource | undefined
  ) {
    this.#host = host
    this.#source = source
  }

  /** Defers merging a stamp that repeats inherited dependencies addressed only to other hosts. */
  defer(stamp: IncomingStamp, now: number): void {
    this.#unreadAt = now
    if (stamp.keeper === this) return
    stamp.keeper = this
    if (this.#unread.push(stamp) === 1) this.#host.later(this)
  }

  /**
   * Merges the deferred stamps. This may include dependencies of messages that are still held, which is early but
   * harmless.
   */
  settle(): void {
    for (let stamp = this.#unread.pop(); stamp !== undefined; stamp = this.#unread.pop()) {
      stamp.keeper = undefined
      this.inherit(stamp.changes, stamp.told, this.#unreadAt)
    }
  }

  /** Whether all dependencies addressed to this host have been delivered. */
  met(changes: readonly CachedDependency[], count: number): boolean {
    for (let i = 0; i < count; i++) {
      const dependency = changes[i]!
      const source = this.#needed(dependency)
      if (source !== undefined && source.passed < dependency.number) return false
      const reliable = dependency.role === Role.dualPath ? this.#reliableSource(dependency) : undefined
      if (reliable !== undefined && reliable.passed < dependency.number) return false
    }
    return true
  }

  /** For a dual-path publication, returns the reliable-stream source if this host has an at-least-once subscription. */
  #reliableSource({ destination, producer, epoch }: CachedDependency): CausalSource | undefined {
    if (!this.#host.wants(DestinationKind.reliable, destination) || !this.#host.alive(producer)) return undefined
    return this.#source(producer, epoch, DeliveryPath.reliable)
  }

  /** Whether the other copy of a dual-path publication is still expected here. */
  awaits({ kind, destination, producer, epoch, number }: Dependency): boolean {
    return !this.met([{ kind, destination, producer, epoch, number, role: Role.unknown }], 1)
  }

  /** The source on which a dependency must wait, or undefined if it does not apply to this host. */
  #needed(dependency: CachedDependency): CausalSource | undefined {
    if (dependency.role === Role.unknown) dependency.role = this.#roleOf(dependency)
    if (dependency.role === Role.others || dependency.role === Role.ours) return undefined
    const isByTopic = dependency.role === Role.topic || dependency.role === Role.dualPath
    if (isByTopic && !this.#host.wants(dependency.kind, dependency.destination)) return undefined
    let source = dependency.source as CausalSource | undefined
    if (source === undefined || source.ended) {
      if (!this.#host.alive(dependency.producer)) return undefined
      source = this.#source(dependency.producer, dependency.epoch, deliveryPathOf(dependency.kind))
      dependency.source = source
    }
    return source
  }

  #roleOf({ kind, destination, producer }: Dependency): number {
    if (producer === this.#host.self) return Role.ours
    if (isRecipientList(kind)) return tagsIn(destination).includes(tagOf(this.#host.self)) ? Role.listed : Role.others
    if (kind !== DestinationKind.host) return isDualPath(kind) ? Role.dualPath : Role.topic
    return destination === this.#host.self ? Role.host : Role.others
  }

  /** Merges dependencies into the history. Returns true if none of them can apply to this host. */
  inherit(dependencies: readonly CachedDependency[], count: number, now: number): boolean {
    let elsewhere = true
    for (let i = 0; i < count; i++) {
      const dependency = dependencies[i]!
      if (dependency.role === Role.unknown) dependency.role = this.#roleOf(dependency)
      const { role } = dependency
      if (role !== Role.host && role !== Role.ours) this.#host.inherit(dependency, now)
      if (role !== Role.others && role !== Role.ours) elsewhere = false
    }
    return elsewhere
  }

  /** Lists what a message waits for: its predecessor from the same source, and its dependencies that apply here. */
  needs(source: CausalSource, previous: number, dependencies: readonly Dependency[]): Need[] {
    const needs: Need[] = [{ source, number: previous }]
    for (const dependency of dependencies as CachedDependency[]) {
      const needed = this.#needed(dependency)
      if (needed !== undefined) needs.push({ source: needed, number: dependency.number })
      const reliable = dependency.role === Role.dualPath ? this.#reliableSource(dependency) : undefined
      if (reliable !== undefined) needs.push({ source: reliable, number: dependency.number })
    }
    return needs
  }
}
