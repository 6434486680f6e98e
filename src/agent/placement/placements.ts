/** Implements `node.placement` as commands and queries on a consensus group. */

import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption, unknownOption } from '../../base/core/option-errors.ts'
import { aborted, sleep } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { GroupClient } from '../../consensus/client/group-client.ts'
import type { ConsensusGroups } from '../../consensus/groups.ts'
import { peerOf } from '../../consensus/options.ts'
import type { Placed } from '../../consensus/placement-record.ts'
import { MEMBERS, type PlacementRecord, placedOf, recordOf } from '../../consensus/placement-record.ts'
import { checkWait } from '../../messaging/options/options.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import type { Placement, PlacementChange, PlacementOptions, RecordedHost } from './types.ts'

/** The defaults documented in `PlacementOptions`. */
const TIMEOUT_MS = 5_000
const MOVE_TIMEOUT_MS = 30_000
/** How often to check whether the agent has become routable. */
const POLL_MS = 5

type Records = readonly (readonly [agent: string, record: PlacementRecord])[]
type RemainingWait = WaitOptions & { timeout: number }
type Peer = Parameters<Placement['place']>[1]

export interface PlacementsComponents {
  readonly clock: Clock
  /** Looks up a group, by default the control plane, for which it waits within the timeout. */
  withGroup: ConsensusGroups['withGroup']
  /** Whether the peer is known to have registered the agent. `isUp` tells whether it is active there. */
  mayHave(agent: string, peer: string): boolean
  isUp(agent: string, peer: string): boolean
}

export class Placements implements Placement {
  readonly #components: PlacementsComponents

  constructor(components: PlacementsComponents) {
    this.#components = components
  }

  async place(agent: string, peer: Peer, options: PlacementOptions = {}): Promise<Placed> {
    checkAgent(agent)
    const at = peerOf('peer', peer)
    const { client, wait } = await this.#resolveOptions(options, TIMEOUT_MS)
    const left = this.#countdown(wait)
    const { value } = await client.propose(MEMBERS, { place: agent, at }, left())
    await this.#untilActive(agent, at, left)
    return placedOf(agent, { at, since: value as number })
  }

  async move(agent: string, to: Peer, options: PlacementOptions = {}): Promise<Placed> {
    checkAgent(agent)
    const peer = peerOf('to', to)
    const { client, wait } = await this.#resolveOptions(options, MOVE_TIMEOUT_MS)
    const left = this.#countdown(wait)
    const before = await recordIn(client, agent, left())
    if (before === undefined) throw new MeshError('ERR_CONFLICT', `Agent "${agent}" is not placed. Call place() first.`)
    const isThere = before.at === peer && before.to === undefined
    if (!isThere) await client.propose(MEMBERS, { moving: agent, from: before.at, to: peer }, left())
    const placed = isThere ? placedOf(agent, before) : await this.#moved(client, agent, { ...before, to: peer }, left)
    await this.#untilActive(agent, peer, left, before.at)
    return placed
  }

  #countdown(wait: RemainingWait): () => RemainingWait {
    const { clock } = this.#components
    const end = clock.monotonic() + wait.timeout
    return () => ({ ...wait, timeout: Math.max(0, end - clock.monotonic()) })
  }

  /** Like `#untilRoutable`, but rejects if the wait ends before the agent is active. */
  async #untilActive(agent: string, peer: string, left: () => RemainingWait, previous = peer): Promise<void> {
    const { mayHave, isUp } = this.#components
    await this.#untilRoutable(agent, peer, left, previous)
    if (!mayHave(agent, peer) || isUp(agent, peer)) return
    const { signal } = left()
    if (signal?.aborted) throw aborted(signal)
    const message = `Agent "${agent}" was placed on ${peer}, but has not become active there in time. Check that node.`
    throw new MeshError('ERR_TIMEOUT', message, { details: { agent } })
  }

  /**
   * If the peer has registered the agent, waits until the caller's next send would go there. After a move, the previous
   * node keeps its route until it has seen the new one.
   */
  async #untilRoutable(agent: string, peer: string, left: () => RemainingWait, previous = peer): Promise<void> {
    const { clock, mayHave, isUp } = this.#components
    const isRouted = (): boolean => isUp(agent, peer) && (previous === peer || !isUp(agent, previous))
    while (mayHave(agent, peer) && !isRouted()) {
      const { timeout, signal } = left()
      if (timeout === 0 || signal?.aborted) return
      await sleep(clock, POLL_MS)
    }
  }

  async #moved(
    client: GroupClient,
    agent: string,
    { at: from, since, to }: PlacementRecord,
    left: () => RemainingWait
  ): Promise<Placed> {
    let known: Uint8Array = new Uint8Array(0)
    for (;;) {
      known = await changed(client, agent, known, left())
      const now = recordOf(known)
      if (now !== undefined && now.since < since) continue
      if (now !== undefined && now.at === to && (now.since > since || from === to)) return placedOf(agent, now)
      if (now?.at !== from) throw conflict(agent, `The placement of agent "${agent}" was changed during the move.`)
      if (now.to === undefined) {
        // The record may come from a deposed leader, so confirm it with a strong read.
        const sure = await recordIn(client, agent, left())
        if (sure?.since !== since || sure.to !== undefined) continue
        const message = `Agent "${agent}" stays on ${from}, which does not see it registered on ${to}.`
        throw new MeshError('ERR_NO_RESPONDERS', message, { details: { agent } })
      }
      if (now.to !== to) throw conflict(agent, `Agent "${agent}" is being moved to a different node.`)
    }
  }

  async of(agent: string, options: PlacementOptions = {}): Promise<Placed | undefined> {
    checkAgent(agent)
    const { client, wait } = await this.#resolveOptions(options, TIMEOUT_MS)
    const record = await recordIn(client, agent, wait)
    return record && placedOf(agent, record)
  }

  async remove(agent: string, options: PlacementOptions = {}): Promise<boolean> {
    checkAgent(agent)
    const { client, wait } = await this.#resolveOptions(options, TIMEOUT_MS)
    const record = await recordIn(client, agent, wait)
    if (record === undefined) return false
    return (await client.propose(MEMBERS, { remove: agent, from: record.at }, wait)).value === true
  }

  async *changes(options: PlacementOptions = {}): AsyncGenerator<PlacementChange, void, void> {
    const { client, wait } = await this.#resolveOptions(options, Number.POSITIVE_INFINITY)
    let known: Uint8Array = pack([])
    try {
      for (;;) {
        const value = await client.changed(MEMBERS, { placements: true }, known, wait)
        const before = new Map(unpack(known) as Records)
        const left = this.#countdown({ signal: wait.signal, timeout: TIMEOUT_MS })
        for (const change of differences(before, unpack(value) as Records)) {
          const { agent, peer, to } = change
          if (peer !== undefined && to === undefined)
            await this.#untilRoutable(agent, peer, left, before.get(agent)?.at)
          yield change
        }
        known = value
      }
    } catch (error) {
      if (!(error instanceof MeshError) || (error.code !== 'ERR_ABORTED' && error.code !== 'ERR_STOPPED')) throw error
    }
  }

  async hosts(options: PlacementOptions = {}): Promise<RecordedHost[]> {
    const { client, wait } = await this.#resolveOptions(options, TIMEOUT_MS)
    const records = await client.read(MEMBERS, { members: true }, 'strong', wait)
    return (records as [string, { since: number; info: Omit<RecordedHost, 'peer' | 'since'> }][]).map(
      ([peer, { since, info }]) => ({ peer, name: info.name, region: info.region, zone: info.zone, since })
    )
  }

  #resolveOptions(options: PlacementOptions, timeout: number): Promise<{ client: GroupClient; wait: RemainingWait }> {
    if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object')
    const { group, signal, timeout: given = timeout, ...unknown } = options
    for (const key of Object.keys(unknown)) throw unknownOption('Placement', key)
    checkWait({ signal, timeout: given })
    return this.#components.withGroup(group, { signal, timeout: given }, async ({ client }, rest) => ({
      client,
      wait: { signal, timeout: rest.timeout ?? given }
    }))
  }
}

function conflict(agent: string, message: string): MeshError {
  return new MeshError('ERR_CONFLICT', message, { details: { agent } })
}

function checkAgent(agent: unknown): void {
  if (typeof agent !== 'string' || agent === '' || !agent.isWellFormed())
    throw invalidOption('agent', 'the name of an agent')
}

async function recordIn(client: GroupClient, agent: string, wait: RemainingWait): Promise<PlacementRecord | undefined> {
  return (await client.read(MEMBERS, { placement: agent }, 'strong', wait)) as PlacementRecord | undefined
}

/** The client reports an expired watch as `ERR_NO_QUORUM`. Here it is an ordinary timeout. */
async function changed(
  client: GroupClient,
  agent: string,
  known: Uint8Array,
  wait: RemainingWait
): Promise<Uint8Array> {
  try {
    return await client.changed(MEMBERS, { placement: agent }, known, wait)
  } catch (error) {
    if (!(error instanceof MeshError) || error.code !== 'ERR_NO_QUORUM') throw error
    throw new MeshError('ERR_TIMEOUT', `Timed out waiting for agent "${agent}" to move. The move continues.`, {
      cause: error,
      details: { agent }
    })
  }
}

function* differences(before: ReadonlyMap<string, PlacementRecord>, after: Records): Generator<PlacementChange> {
  const known = new Map(before)
  for (const [agent, record] of after) {
    const { since, to } = known.get(agent) ?? {}
    known.delete(agent)
    if (since !== record.since || to !== record.to) yield placedOf(agent, record)
  }
  for (const [agent, { since }] of known) yield { agent, peer: undefined, since, to: undefined }
}
