/** Server-sent events (WHATWG HTML §9.2). */

/** An empty comment that keeps proxies from closing an idle stream. */
export const HEARTBEAT = ':\n\n'

/** `data` must be single-line JSON. Omit `event` for a message. */
export function serverSentEvent(id: string, data: string, event?: string): string {
  return event === undefined ? `id:${id}\ndata:${data}\n\n` : `event:${event}\nid:${id}\ndata:${data}\n\n`
}
