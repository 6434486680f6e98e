/** Peer: ZeroMQ with CURVE encryption. A pair of DEALER sockets carries messages and replies in order. */
import { curveKeyPair, Dealer } from 'zeromq'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, oneWay } from '../workloads/load.ts'
import { payloadOf } from '../workloads/payloads.ts'

export const contender: Contender = {
  async receive(job, tally) {
    const { publicKey, secretKey } = curveKeyPair()
    const socket = new Dealer({ linger: 0, curveServer: true, curveSecretKey: secretKey })
    await socket.bind('tcp://127.0.0.1:*')
    void serve(socket, job, tally)
    return { address: JSON.stringify({ endpoint: socket.lastEndpoint, publicKey }), close: async () => socket.close() }
  },

  async connect(job, address, tally) {
    const server = JSON.parse(address) as { endpoint: string; publicKey: string }
    const { publicKey, secretKey } = curveKeyPair()
    const keys = { curveServerKey: server.publicKey, curvePublicKey: publicKey, curveSecretKey: secretKey }
    const socket = new Dealer({ linger: 0, ...keys })
    socket.connect(server.endpoint)
    return { run: load(socket, job, tally), close: async () => socket.close() }
  }
}

async function serve(socket: Dealer, job: Job, tally: Tally): Promise<void> {
  const { encode, decode } = payloadOf(job)
  const count = counter(job, tally)
  for await (const [bytes] of socket) {
    const value = count(decode(bytes!))
    if (job.pattern === 'requests') await socket.send(encode(value))
  }
}

function load(socket: Dealer, job: Job, tally: Tally): Sender['run'] {
  const { encode, decode } = payloadOf(job)
  if (job.pattern !== 'requests') return oneWay(job, tally, (value) => socket.send(encode(value)))
  const waiting: ((reply: unknown) => void)[] = []
  void (async () => {
    for await (const [bytes] of socket) waiting.shift()!(decode(bytes!))
  })()
  // A socket allows one `send` at a time.
  let sent = Promise.resolve()
  return echoes(job, tally, (value) => {
    sent = sent.then(() => socket.send(encode(value)))
    return new Promise((resolve) => waiting.push(resolve))
  })
}
