import assert from 'node:assert/strict'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { BatchWriter } from '../../../protocols/publish-subscribe/codec.ts'
import type { BatchSection } from '../../../protocols/replicated-topics/messages.ts'
import { producerKey } from '../../../src/pubsub/replicated/core/topic-log.ts'
import { Intake } from '../../../src/pubsub/replicated/leader/intake.ts'
import { privateEntries } from '../../kit/private-entries.ts'

describe('the intake of replicated publications', () => {
  it('forgets the authors of ids that have expired', async () => {
    const log = { head: 0, producers: new Map(), fingerprints: new Map(), originalOf: () => undefined }
    const header = (data: Uint8Array): object => ({
      source: '/peer/shop',
      routing: { topic: 'a' },
      outgoing: () => ({ code: DataCode.bytes, data })
    })
    const intake = new Intake({
      state: { table: { log, consumers: new Map() } },
      codec: { header, refusal: () => undefined },
      admission: { mayDeliver: () => true },
      limits: {},
      fullLog: { refusals: () => undefined },
      logTime: () => 0,
      refusal: () => undefined,
      // Each id expires with the next commit.
      commit: ({ publisher, session, serial, fingerprints }: BatchSection) => {
        log.producers.set(producerKey(publisher, session), { serial, first: serial })
        log.fingerprints = new Map([[fingerprints[0]![1], { sequence: serial }]])
      }
    } as never)
    for (let serial = 1; serial <= 100; serial++) {
      const batch = new BatchWriter()
      batch.add('a', Uint8Array.of(serial), Uint8Array.of(1, 1))
      await intake.publish({ publisher: 'peer', session: 1, serial }, batch.finish())
    }
    assert.equal(await privateEntries(intake), 2)
  })
})
