import type { Clock } from '../../../base/ports.ts'

const KEEP_ALIVE_MS = 10_000
const EVENT_STREAM = 'text/event-stream'
const HEADERS = { 'content-type': EVENT_STREAM, 'cache-control': 'no-cache, no-transform', 'x-accel-buffering': 'no' }

type Timers = Pick<Clock, 'after'>

/**
 * Turns a slow response into an event stream with keep-alive comments, because proxies and `fetch` give up on one that
 * takes minutes to start. The SDK can only stream every response, which makes short calls slower.
 */
export async function withKeepAlive(pending: Promise<Response>, clock: Timers): Promise<Response> {
  return (await poll(pending, clock)) ?? new Response(ReadableStream.from(events(pending, clock)), { headers: HEADERS })
}

async function* events(pending: Promise<Response>, clock: Timers): AsyncGenerator<Uint8Array> {
  let response: Response | undefined
  while (response === undefined) {
    yield Buffer.from(': keepalive\n\n')
    response = await poll(pending, clock)
  }
  if (response.body === null) return
  if (response.headers.get('content-type') === EVENT_STREAM) yield* response.body
  else yield Buffer.from(`event: message\ndata: ${await response.text()}\n\n`)
}

/** Resolves with undefined when a keep-alive is due. */
function poll(pending: Promise<Response>, clock: Timers): Promise<Response | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<Response | undefined>()
  const timer = clock.after(KEEP_ALIVE_MS, () => resolve(undefined))
  pending.then(resolve, reject)
  return promise.finally(() => timer.cancel())
}
