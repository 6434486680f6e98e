import assert from 'node:assert/strict'
import { OutboxStore } from '../../../src/delivery/sender/outbox/outbox-store.ts'

describe('OutboxStore', () => {
  it('numbers its keys consecutively, with 14 hexadecimal digits', () => {
    const outbox = new OutboxStore(() => assert.fail('A key needs no store.'))
    for (let n = 1; n <= 0x1010; n++) assert.equal(outbox.key(), `outbox/${n.toString(16).padStart(14, '0')}`)
  })
})
