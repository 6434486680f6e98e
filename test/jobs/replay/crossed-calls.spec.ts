import assert from 'node:assert/strict'
import { Step } from '../../../src/messaging/step.ts'

const fail = (step: Step) => step.follow(Promise.reject(new Error('down'))).catch(() => {})

describe("an HTTP worker's call that crosses an outcome", () => {
  it('gets the path that it has in a replay, where the error of the same name is held back for it', async () => {
    const [first, replay] = [new Step(), new Step()]
    for (const root of [first, replay]) await fail(root.next('call'))
    await fail(first.next('call'))
    const held = replay.next('call')
    for (let i = 0; i < 2; i++) assert.equal(first.next('call', 'crossed').path, replay.next('call', 'timed').path)
    await fail(held)
    assert.equal(first.next('call').path, replay.next('call').path)
  })

  it('still follows an error that the handler has had before that outcome', async () => {
    const [first, replay] = [new Step(), new Step()]
    for (const root of [first, replay]) await fail(root.next('call'))
    await first.next('other').follow(Promise.resolve())
    assert.equal(first.next('call', 'crossed').path, replay.next('call', 'timed').path)
  })
})
