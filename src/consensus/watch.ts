/** Implements `group.watch()`. */

import type { FollowValue } from '../../protocols/consensus/messages.ts'
import { unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import type { GroupClient } from './client/group-client.ts'
import { FOUNDERS_PREFIX } from './control-plane/names.ts'
import { MACHINE } from './core/state/replicated-state.ts'
import type { WatchedCommand, WatchedValue, WatchSnapshot } from './types.ts'

/** Converts a command and its result to a watch item. Returns undefined if it changed nothing. */
type ToWatchItem<Item> = (index: number, term: number, command: unknown, result: unknown) => Item | undefined

interface WatchSource<Item, State> {
  client: GroupClient
  from: number | undefined
  signal: AbortSignal | undefined
  shown: ToWatchItem<Item>
  state: (state: unknown) => State
}

/** Follows the log from `from`, one batch ahead. Ends when the client closes, the loop exits or the signal aborts. */
export function watch<Item, State>(
  watching: WatchSource<Item, State>
): AsyncIterableIterator<Item | WatchSnapshot<State>> {
  const { client, signal } = watching
  const left = new AbortController()
  const ends = signal === undefined ? left.signal : AbortSignal.any([left.signal, signal])
  // Fix the start now, so that entries applied before the first `next()` are included.
  const from = watching.from ?? client.next ?? client.index({ signal: ends }).then((index) => index + 1)
  // The error surfaces on the first `next()`.
  Promise.resolve(from).catch(() => {})
  const items = follow(watching, from, ends)
  return {
    next: () => items.next(),
    return: () => {
      left.abort()
      return items.return(undefined)
    },
    [Symbol.asyncIterator]() {
      return this
    }
  }
}

async function* follow<Item, State>(
  { client, shown, state }: WatchSource<Item, State>,
  from: number | Promise<number>,
  signal: AbortSignal
): AsyncGenerator<Item | WatchSnapshot<State>, undefined> {
  try {
    let at = await from
    for (let ahead = client.follow(MACHINE, at, { signal }); ; ) {
      const { next, value } = await ahead
      at = next
      ahead = client.follow(MACHINE, at, { signal })
      // Awaited in the next iteration, if there is one.
      ahead.catch(() => {})
      yield* itemsOf(value, shown, state)
    }
  } catch (error) {
    if (signal.aborted || client.closed) return undefined
    throw error
  }
}

function* itemsOf<Item, State>(
  [snapshot, ...entries]: FollowValue,
  shown: ToWatchItem<Item>,
  state: (state: unknown) => State
): Iterable<Item | WatchSnapshot<State>> {
  if (snapshot !== null) yield { kind: 'snapshot', index: snapshot[0], state: state(snapshot[1]) }
  for (const [index, term, record] of entries) {
    const [command, result] = unpack(record) as [unknown, unknown]
    const item = shown(index, term, command, result)
    if (item !== undefined) yield item
  }
}

export function toWatchedCommand(index: number, term: number, command: unknown, result: unknown): WatchedCommand {
  return { index, term, command, result }
}

export function toWatchedValue(
  index: number,
  term: number,
  command: unknown,
  result: unknown
): WatchedValue | undefined {
  const { put, delete: removed, compare, value } = command as Record<string, unknown>
  if (typeof put === 'string') return { index, term, key: put, value }
  if (typeof removed === 'string') return { index, term, key: removed, value: undefined }
  if (typeof compare !== 'string' || result !== true || compare.startsWith(FOUNDERS_PREFIX)) return undefined
  return { index, term, key: compare, value }
}

/** Converts a key-value snapshot, `[key, value, key, value, ...]`, to a map. */
export function valuesOf(state: unknown): ReadonlyMap<string, unknown> {
  const flat = state as readonly unknown[]
  const values = new Map<string, unknown>()
  for (let i = 0; i < flat.length; i += 2) {
    const key = flat[i] as string
    if (!key.startsWith(FOUNDERS_PREFIX)) values.set(key, flat[i + 1])
  }
  return values
}
