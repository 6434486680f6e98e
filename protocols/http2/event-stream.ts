/** Server-sent events (WHATWG HTML §9.2). */

import { Media } from './constants.ts'

/** An empty comment that keeps proxies from closing an idle stream. */
export const HEARTBEAT = ':\n\n'
/** Half of the shortest common proxy idle timeout. */
export const HEARTBEAT_MS = 15_000
/** Proxies must neither cache nor buffer the stream. Without the charset, some clients assume Latin-1. */
export const EVENT_STREAM_HEADERS = {
  'content-type': `${Media.events}; charset=utf-8`,
  'cache-control': 'no-store',
  'x-accel-buffering': 'no'
}

/** `data` must be single-line JSON. Omit `event` for a message. */
export function serverSentEvent(id: string, data: string, event?: string): string {
  return event === undefined ? `id:${id}\ndata:${data}\n\n` : `event:${event}\nid:${id}\ndata:${data}\n\n`
}

/** Sets the client's last event id without delivering an event. */
export function checkpoint(id: string): string {
  return `id:${id}\n\n`
}
