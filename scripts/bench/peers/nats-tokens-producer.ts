/** Entry point of a forked process that publishes a model's tokens to JetStream, on one subject for each stream. */
import { serveCalls } from '../harness/serve-calls.ts'
import { model } from '../workloads/streams.ts'
import { connectNats } from './nats-server.ts'
import { publisherOn } from './nats-stream.ts'

export interface ProducerCalls {
  /** Serves requests on `subject`. A request is answered once JetStream has acknowledged all its tokens. */
  start(address: string, subject: string): Promise<void>
}

export interface StreamRequest {
  /** The subject for the tokens. An empty message follows the last one. */
  subject: string
  count: number
}

serveCalls<ProducerCalls>({
  async start(address, requests) {
    const connection = await connectNats(address)
    const publish = publisherOn(connection)

    // Like `ctx.progress()`, a token does not wait for the acknowledgement of the previous one.
    async function produce({ subject, count }: StreamRequest): Promise<void> {
      const acknowledgements: Promise<void>[] = []
      for await (const token of model(count)) acknowledgements.push(publish(subject, token))
      await Promise.all([...acknowledgements, publish(subject, '')])
    }

    connection.subscribe(requests, {
      callback: (_, request) => void produce(request.json()).then(() => request.respond())
    })
    await connection.flush()
  }
})
