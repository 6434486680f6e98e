import type { RefObject } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Calls, Failure } from '../api.ts'
import { call, failureOf } from './client.ts'

const CALL_TIMEOUT_MS = 15_000

type Load<T> = (signal: AbortSignal) => Promise<T>

export interface Polled<T> {
  /** The last result, which is kept while later calls fail. */
  value: T | undefined
  failure: Failure | undefined
  refresh(): void
}

/**
 * Calls `load` again `interval` ms after each result. A new `key` discards the result, and a new `revision` reloads it.
 * `Infinity` loads once, and leaves the timeout to the node.
 */
export function usePoll<T>(key: string, interval: number, load: Load<T>, revision = 0): Polled<T> {
  const [state, setState] = useState<{ key: string; value?: T | undefined; failure?: Failure }>({ key })
  const [round, setRound] = useState(0)
  useEffect(() => {
    const ended = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    const poll = async () => {
      try {
        const timeouts = Number.isFinite(interval) ? [AbortSignal.timeout(CALL_TIMEOUT_MS)] : []
        const value = await load(AbortSignal.any([ended.signal, ...timeouts]))
        if (!ended.signal.aborted) setState({ key, value })
      } catch (error) {
        if (ended.signal.aborted) return
        setState((last) => ({ key, value: last.key === key ? last.value : undefined, failure: failureOf(error) }))
      }
      if (!ended.signal.aborted && Number.isFinite(interval)) timer = setTimeout(poll, interval)
    }
    void poll()
    return () => {
      ended.abort()
      clearTimeout(timer)
    }
  }, [key, round, interval, revision])
  const { value, failure } = state.key === key ? state : { value: undefined, failure: undefined }
  return { value, failure, refresh: () => setRound((last) => last + 1) }
}

export function useCall<Name extends keyof Calls>(
  name: Name,
  params: Parameters<Calls[Name]>[0],
  interval: number,
  revision?: number
): Polled<ReturnType<Calls[Name]>> {
  return usePoll(JSON.stringify([name, params]), interval, (signal) => call(name, params, { signal }), revision)
}

/** The width of an element in pixels, or 0 before the first layout. */
export function useWidth(): [RefObject<HTMLDivElement | null>, number] {
  const element = useRef<HTMLDivElement>(null)
  const [width, setWidth] = useState(0)
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.floor(entry!.contentRect.width)))
    observer.observe(element.current!)
    return () => observer.disconnect()
  }, [])
  return [element, width]
}

/**
 * Keeps the rows of a live list from moving while the user is about to click one. Spread `handlers` on the list's
 * element. `held` is the value from the moment the pointer entered it.
 */
export function useHold<T>(value: T | undefined) {
  const [held, setHeld] = useState<T>()
  return { held, handlers: { onPointerEnter: () => setHeld(value), onPointerLeave: () => setHeld(undefined) } }
}
