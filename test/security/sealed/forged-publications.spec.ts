import assert from 'node:assert/strict'
import type { Protection } from '../../../protocols/sealed/messages.ts'
import { decodeProtection, encodeProtection } from '../../../protocols/sealed/protection.ts'
import { Protection as Flags } from '../../../protocols/secure-channel/constants.ts'
import { sourceOf } from '../../../src/messaging/source.ts'
import { PublicationFactory } from '../../../src/pubsub/common/publishing.ts'
import { Sealer } from '../../../src/security/sealed/sealer.ts'
import { KeysFixture } from '../keys/fixtures.ts'

const ROTATION = { rotateAfter: 2_000, overlap: 2_000, clockSkew: 500 }

describe('a forged publication', () => {
  it('causes an event and does not fail an acknowledged loop', async () => {
    const fixture = new KeysFixture()
    const { services, peer } = await fixture.start('forger', ROTATION, ['till'])
    const reader = await fixture.start('reader', { ...ROTATION, policy: [{ sign: true }] })
    const clerk = await fixture.run(reader.services.agents.register('clerk', {}, {}))
    const subscription = clerk.subscribe('payments', { delivery: 'at-least-once' })
    await fixture.run(subscription.ready)
    const first = subscription[Symbol.asyncIterator]().next()

    const { clock, keys, pubsub, messageBuilder, sealing } = services
    const stolen = keys.own('till')
    await fixture.advance(7_000)
    const factory = new PublicationFactory(messageBuilder, () => undefined)
    const publish = async (data: string, sealer: Sealer, alter = (protection: Protection) => protection) => {
      const message = factory.message(sourceOf(peer, 'till'), 'payments', data, {}, undefined, clock)
      await fixture.run(sealer.protect('till', 'payments', message.draft, Flags.signed | Flags.authenticated)!)
      const { proof } = message.draft.extra!['security'] as { proof: Uint8Array }
      const altered = Uint8Array.from(encodeProtection(alter(decodeProtection(proof))))
      message.draft.extra = { ...message.draft.extra, security: { proof: altered } }
      await fixture.run(pubsub.publish(message))
    }
    const stolenKeys = { own: () => stolen, archive: () => {}, stored: () => keys.stored() }
    const thief = new Sealer({ self: peer, clock, keys: stolenKeys, secrets: sealing.secrets })

    await publish('dated after its key expired', thief)
    await publish('dated back after signing', thief, (genuine) => ({ ...genuine, time: stolen.certificate.from }))
    await publish('invented key', sealing.sealer, (genuine) => ({
      ...genuine,
      signature: { ...genuine.signature!, key: 'A'.repeat(22) }
    }))
    await publish('genuine', sealing.sealer)

    assert.equal((await fixture.run(first)).value.data, 'genuine')
    assert.equal(subscription.stats().malformed, 3)
    const reasons = reader.events.flatMap((event) =>
      event.kind === 'refused' && 'reason' in event ? event.reason : []
    )
    assert.deepEqual([...new Set(reasons)], ['forged'])
  })
})
