/** Delays the announcement of new connections until a check that needs their streams has passed. */

import type { Connection, StreamMuxer } from '@libp2p/interface'
import { MeshError } from '../../../protocols/errors.ts'

/** The stream rate limit starts only when a connection opens. A node opens about ten streams at first. */
const MAX_EARLY_STREAMS = 64

interface Events {
  safeDispatchEvent(name: string, init: { detail: Connection }): boolean
}

/** Members that libp2p's Upgrader type omits. */
interface Upgrader {
  events?: Events
  _performUpgrade?(wire: unknown, direction: unknown, options: { signal?: AbortSignal }): Promise<Connection>
}

export interface ConnectionCheck {
  /** Called when a connection is complete, before any of its streams is handled. */
  holds(connection: Connection): boolean
  /** Rejects to refuse a held connection. */
  check(connection: Connection, signal: AbortSignal | undefined): Promise<void>
  /** Called once a held connection has been announced or aborted. */
  released(connection: Connection, isOpen: boolean): void
}

const checksOf = new WeakMap<Upgrader, ConnectionCheck[]>()

/**
 * No service and no dial sees a held connection, so nothing can be sent on it. libp2p's gater cannot do this, because
 * it runs before streams can be opened. Returns false if the installed libp2p lacks the hooks.
 *
 * The latest check runs first, and an earlier one sees a connection only after that has passed. All are released together.
 */
export function holdConnections(components: object, checker: ConnectionCheck): boolean {
  const { upgrader } = components as { upgrader: Upgrader }
  const { events, _performUpgrade: upgrade } = upgrader
  if (typeof events?.safeDispatchEvent !== 'function' || typeof upgrade !== 'function') return false
  if (checksOf.get(upgrader)?.unshift(checker) !== undefined) return true
  const checks = [checker]
  checksOf.set(upgrader, checks)
  /** The first check that holds each connection. */
  const hidden = new WeakMap<Connection, ConnectionCheck>()
  upgrader.events = {
    safeDispatchEvent(name, init) {
      const first = name === 'connection:open' ? checks.find((each) => each.holds(init.detail)) : undefined
      if (first !== undefined) hidden.set(init.detail, first)
      return hidden.has(init.detail) || events.safeDispatchEvent(name, init)
    }
  }
  upgrader._performUpgrade = async (wire, direction, options) => {
    const connection = await upgrade.call(upgrader, wire, direction, options)
    const first = hidden.get(connection)
    if (first === undefined) return connection
    const holders: ConnectionCheck[] = []
    const unlimit = limitStreams(connection)
    try {
      for (const each of checks.slice(checks.indexOf(first))) {
        if (each !== first && !each.holds(connection)) continue
        holders.push(each)
        await each.check(connection, options.signal)
      }
      if (connection.status !== 'open') throw new MeshError('ERR_LINK_CLOSED', 'the peer closed the connection')
    } catch (error) {
      connection.abort(error as Error)
      for (const each of holders) each.released(connection, false)
      throw error
    } finally {
      unlimit()
    }
    hidden.delete(connection)
    events.safeDispatchEvent('connection:open', { detail: connection })
    for (const each of holders) each.released(connection, true)
    return connection
  }
  return true
}

function limitStreams(connection: Connection): () => void {
  const { muxer } = connection as { muxer?: StreamMuxer }
  let streams = 0
  const count = (): void => {
    if (++streams > MAX_EARLY_STREAMS)
      connection.abort(new MeshError('ERR_LIMIT', 'The peer opened too many streams before it was admitted.'))
  }
  muxer?.addEventListener('stream', count)
  return () => muxer?.removeEventListener('stream', count)
}
