/** The official MCP client and the tool schema, used with both servers. */

import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { z } from 'zod'
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { ConcurrencyLimit } from '../ours/concurrency-limit.ts'
import { payloads } from '../payload.ts'

export const echoInput = z.object({ id: z.string(), data: z.string() })

export async function connect(job: Job, address: string, tally: Tally): Promise<Sender> {
  const client = new Client({ name: 'bench', version: '1.0.0' }, { versionNegotiation: { mode: 'auto' } })
  await client.connect(new StreamableHTTPClientTransport(new URL(address)))
  const payload = payloads(job.bytes)
  let serial = 0
  const run: Sender['run'] = async (messages, latency) => {
    const limit = new ConcurrencyLimit(job.inFlight)
    for (let i = 0; i < messages; i++) {
      const data = payload()
      const id = String(serial++)
      const at = performance.now()
      const call = client.callTool({ name: 'sink_echo', arguments: { id, data: Buffer.from(data).toString('base64') } })
      limit.pass(call, ({ structuredContent }) => {
        latency((performance.now() - at) * 1000)
        if (echoInput.parse(structuredContent).id !== id) throw new Error(`Call ${id} got another call's result`)
        tally.sent(id, data)
      })
      if (limit.full) await limit.room()
    }
    await limit.empty()
  }
  return { run, close: () => client.close() }
}
