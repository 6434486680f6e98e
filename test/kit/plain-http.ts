import { createNode, type Http2Options, type NodeOptions } from '../../src/index.ts'

/** A node that serves plain HTTP on loopback, with a JSON client for it. */
export async function plainNode(options: Http2Options = {}, more: NodeOptions = {}) {
  const node = await createNode({ ...more, transports: { http2: { listen: '127.0.0.1:0', ...options } } })
  const url = node.endpoints[0]!
  const post = async (path: string, data?: unknown, extra: Record<string, string> = {}) => {
    const headers = { 'content-type': 'application/json', ...extra }
    const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(data) ?? '' })
    const text = await response.text()
    const isJson = /[/+]json$/.test(response.headers.get('content-type') ?? '')
    return { status: response.status, body: isJson ? JSON.parse(text) : text }
  }
  return { node, url, post, [Symbol.asyncDispose]: () => node.stop({ drain: false }) }
}

/** Parses server-sent events with JSON data. An id without data has the data null. */
export async function* eventsOf(response: Response) {
  let text = ''
  for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
    const blocks = (text + chunk).split('\n\n')
    text = blocks.pop()!
    for (const block of blocks.filter((each) => each !== ':')) {
      const field = (name: string) => new RegExp(`^${name}: ?(.*)`, 'm').exec(block)?.[1]
      yield { event: field('event'), id: field('id')!, data: JSON.parse(field('data') ?? 'null') }
    }
  }
}
