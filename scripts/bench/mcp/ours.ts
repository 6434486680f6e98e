import { createNode, defineAgent } from '../../../src/index.ts'
import type { Contender } from '../harness/types.ts'
import { connect, echoInput } from './client.ts'

/** A gateway node and a worker node, linked by TCP. They share one thread, as the baseline has only one. */
export const bridge: Contender = {
  async receive(_job, tally) {
    const worker = await createNode()
    await worker.agent(defineAgent({ name: 'sink', requests: { echo: { input: echoInput } } }), {
      handle: {
        echo: ({ data }) => {
          tally.sent(data.id, Buffer.from(data.data, 'base64'))
          return data
        }
      }
    })
    const gateway = await createNode({
      bootstrap: worker.multiaddrs,
      transports: { http2: { listen: '127.0.0.1:0' } },
      mcp: { expose: ['sink'] }
    })
    await gateway.ready()
    const close = async (): Promise<void> => {
      await Promise.all([gateway.stop({ drain: false }), worker.stop({ drain: false })])
    }
    return { address: `${gateway.endpoints[0]}/mcp`, close }
  },
  connect
}
