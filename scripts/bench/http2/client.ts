import { once } from 'node:events'
import { type ClientHttp2Session, connect } from 'node:http2'
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { ConcurrencyLimit } from '../ours/concurrency-limit.ts'
import { payloads } from '../payload.ts'

/** The plain `node:http2` client used against both servers. */

const EVENT = { 'ce-specversion': '1.0', 'ce-source': '/bench', 'ce-type': 'bench' }
const NOTHING = new Uint8Array(0)

export interface Served {
  url: string
  ca: string
}

export async function client(job: Job, address: string, tally: Tally): Promise<Sender> {
  const { url, ca }: Served = JSON.parse(address)
  const session = connect(url, { ca })
  await once(session, 'remoteSettings')
  const run = job.pattern === 'requests' ? requests(session, job, tally) : bulk(session, job, tally)
  return { run, close: async () => session.destroy() }
}

function requests(session: ClientHttp2Session, job: Job, tally: Tally): Sender['run'] {
  const ask = (id: string, body: string): Promise<string> => {
    const { promise, resolve, reject } = Promise.withResolvers<string>()
    const path = { ':method': 'POST', ':path': '/agents/sink/requests', 'content-type': 'application/json' }
    const stream = session.request({ ...path, ...EVENT, 'ce-id': id })
    let text = ''
    stream.setEncoding('utf8')
    stream.on('data', (chunk) => (text += chunk))
    stream.on('end', () => resolve(text))
    stream.on('error', reject)
    stream.end(body)
    return promise
  }
  return jsonRequests(ask, job, tally)
}

/** Sends JSON bodies through `ask`, and checks that each is echoed. */
export function jsonRequests(
  ask: (id: string, body: string) => Promise<string>,
  job: Job,
  tally: Tally
): Sender['run'] {
  const payload = payloads(job.bytes)
  let serial = 0
  return async (messages, latency) => {
    const gate = new ConcurrencyLimit(job.inFlight)
    for (let i = 0; i < messages; i++) {
      const data = payload()
      const id = String(serial++)
      const at = performance.now()
      gate.pass(ask(id, JSON.stringify({ id, data: Buffer.from(data).toString('base64') })), (text) => {
        latency((performance.now() - at) * 1000)
        if (JSON.parse(text).id !== id) throw new Error(`the reply does not match the request: ${text}`)
        tally.sent(id, data)
      })
      if (gate.full) await gate.room()
    }
    await gate.empty()
  }
}

/** Sends all data as the body of one request. */
function bulk(session: ClientHttp2Session, job: Job, tally: Tally): Sender['run'] {
  const payload = payloads(job.bytes)()
  return async (messages) => {
    const path = { ':method': 'POST', ':path': '/agents/sink/streams', 'content-type': 'application/octet-stream' }
    const stream = session.request({ ...path, ...EVENT, 'ce-id': 'bulk' })
    let text = ''
    stream.on('data', (chunk) => (text += chunk))
    const ended = once(stream, 'end')
    for (let i = 0; i < messages; i++) {
      if (!stream.write(payload)) await once(stream, 'drain')
      tally.sent('', NOTHING)
    }
    stream.end()
    await ended
    if (JSON.parse(text) !== messages * job.bytes)
      throw new Error(`sent ${messages * job.bytes} bytes, but the server counted ${text}`)
  }
}

/** Records a bulk transfer in the tally as the same number of messages that its sender counts. */
export function noteBulk(bytes: number, job: Job, tally: Tally): number {
  for (let i = 0; i < bytes / job.bytes; i++) tally.sent('', NOTHING)
  return bytes
}
