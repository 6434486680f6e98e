/** Peer: ZeroMQ with CURVE encryption. A pair of DEALER sockets carries messages and replies in order. */
import { curveKeyPair, Dealer, Subscriber, XPublisher } from 'zeromq'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, hasReplies, oneWay, staged } from '../workloads/load.ts'
import { payloadOf } from '../workloads/payloads.ts'

export const contender: Contender = {
  async receive(job, tally) {
    const { publicKey, secretKey } = curveKeyPair()
    const options = { linger: 0, curveServer: true, curveSecretKey: secretKey }
    const sockets =
      job.pattern === 'publish'
        ? Array.from({ length: job.copies ?? 1 }, () => new Subscriber(options))
        : [new Dealer(options)]
    for (const socket of sockets) {
      await socket.bind('tcp://127.0.0.1:*')
      if (socket instanceof Subscriber) socket.subscribe()
      void serve(socket, job, tally)
    }
    const endpoints = sockets.map(({ lastEndpoint }) => lastEndpoint)
    const close = async (): Promise<void> => {
      for (const socket of sockets) socket.close()
    }
    return { address: JSON.stringify({ endpoints, publicKey }), close }
  },

  async connect(job, address, tally) {
    const server = JSON.parse(address) as { endpoints: string[]; publicKey: string }
    const { publicKey, secretKey } = curveKeyPair()
    const keys = { curveServerKey: server.publicKey, curvePublicKey: publicKey, curveSecretKey: secretKey }
    // An XPUB socket reports subscriptions. It has no backpressure, so a limit on its queue would drop messages.
    const socket =
      job.pattern === 'publish'
        ? new XPublisher({ linger: 0, sendHighWaterMark: 0, verbosity: 'allSubs', ...keys })
        : new Dealer({ linger: 0, ...keys })
    for (const endpoint of server.endpoints) {
      socket.connect(endpoint)
      if (socket instanceof XPublisher) await socket.receive()
    }
    return { run: load(socket, job, tally), close: async () => socket.close() }
  }
}

async function serve(socket: Dealer | Subscriber, job: Job, tally: Tally): Promise<void> {
  const { encode, decode } = payloadOf(job)
  const count = counter(job, tally)
  for await (const [bytes] of socket) {
    const value = count(decode(bytes!))
    if (hasReplies(job)) await (socket as Dealer).send(encode(value))
  }
}

function load(socket: Dealer | XPublisher, job: Job, tally: Tally): Sender['run'] {
  const { encode, decode } = payloadOf(job)
  if (!hasReplies(job)) return oneWay(job, tally, (value) => socket.send(encode(value)))
  const waiting: ((reply: unknown) => void)[] = []
  void (async () => {
    for await (const [bytes] of socket) waiting.shift()!(decode(bytes!))
  })()
  // A socket allows one `send` at a time.
  let sent = Promise.resolve()
  const call = (value: unknown): Promise<unknown> => {
    sent = sent.then(() => socket.send(encode(value)))
    return new Promise((resolve) => waiting.push(resolve))
  }
  return echoes(job, tally, staged(job, call))
}
