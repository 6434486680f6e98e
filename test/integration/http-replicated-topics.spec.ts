import assert from 'node:assert/strict'
import { temporaryFolder } from '../kit/folder.ts'
import { eventsOf, plainNode } from '../kit/plain-http.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const PATIENT = { prefer: 'wait=60' }
const STRUCTURED = { ...PATIENT, 'content-type': 'application/cloudevents+json' }

/** Subscribes, calls `opened`, and returns the events up to the one with the data `last`. */
async function follow({ url }: Gateway, topic: string, id: string, last: unknown, opened?: () => Promise<unknown>) {
  const response = await fetch(`${url}/topics/${topic}`, { headers: { 'last-event-id': id } })
  assert.equal(response.status, 200)
  await opened?.()
  const events: { id: string; data: unknown }[] = []
  for await (const { event, id, data } of eventsOf(response)) {
    events.push({ id, data: event === 'gap' ? data.detail : data?.data })
    if (data?.data === last) break
  }
  return events
}

describe('replicated topics over HTTP', function () {
  this.timeout(120_000)
  const stack = new AsyncDisposableStack()
  let voter: Gateway
  let other: Gateway

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    voter = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
    other = stack.use(await plainNode({}, { bootstrap: voter.node.multiaddrs }))
    assert.equal((await other.post('/topics/first?durable=replicated', 0, PATIENT)).status, 202)
  })
  after(() => stack.disposeAsync())

  it('are stored once per id, whichever gateway gets the repeat', async () => {
    await other.post('/topics/once?id=a', 1)
    const path = '/topics/once?durable=replicated&id=a'
    const first = await other.post(path, 1, { prefer: 'respond-async, wait=60' })
    assert.partialDeepStrictEqual(first, { status: 202, body: { id: 'a', path: 'group' } })
    for (const gateway of [other, voter])
      assert.deepEqual((await gateway.post(path, 1, PATIENT)).body, { id: 'a', topic: 'once', status: 'duplicate' })
  })

  it('take CloudEvents, whose ids are unique per source', async () => {
    const post = (source: string) =>
      other.post(
        '/topics/events?token=x&durable=replicated',
        { specversion: '1.0', id: 'a', type: 't', source },
        STRUCTURED
      )
    const [first, second] = [await post('/one'), await post('/two')]
    assert.equal(second.body.sequence, first.body.sequence + 1)
  })

  it('refuse another value of durable', async () => {
    for (const headers of [{}, STRUCTURED]) {
      const { status, body } = await other.post('/topics/a?durable=true', {}, headers)
      assert.deepEqual([status, body.code], [400, 'ERR_USAGE'])
    }
  })

  it('are the advice of a gateway that has no disk for respond-async, as are replicated jobs', async () => {
    for (const [path, advice] of [
      ['/topics/a', '?durable=replicated'],
      ['/agents/a/messages', '/replicated/jobs/']
    ] as const) {
      const { status, body } = await other.post(path, 1, { prefer: 'respond-async' })
      assert.deepEqual([status, body.code], [501, 'ERR_NO_DATA_DIR'])
      assert(body.detail.includes(advice), body.detail)
    }
  })

  it('are resumed from an event id on another gateway, with no gap and no repeat', async () => {
    const publish = (data: number) => other.post('/topics/orders?durable=replicated', data, PATIENT)
    await publish(0)
    const [opening, first] = await follow(other, 'orders', '', 1, () => publish(1))
    await publish(2)
    const resumed = async (id: string) => (await follow(voter, 'orders', id, 2)).flatMap(({ data }) => data ?? [])
    assert.deepEqual([await resumed(opening!.id), await resumed(first!.id)], [[1, 2], [2]])
  })
})
