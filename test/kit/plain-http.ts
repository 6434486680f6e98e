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
