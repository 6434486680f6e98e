/**
 * Replicated jobs of `size` tenants behind a constant `backlog`. The producer takes the tenants in turn, and the worker
 * finishes only as many jobs as each phase submits.
 */
import assert from 'node:assert/strict'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import { poll } from '../../harness/poll.ts'
import type { Contender } from '../../harness/types.ts'
import { repeat } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'

export const tenants: Contender = {
  async receive({ inFlight, backlog, pattern, size }, tally) {
    const plane = await ControlPlane.start(JOBS_GROUP)
    const node = await joinAsClient('worker', plane.addresses)
    let allowed = 0
    let nextPhase = Promise.withResolvers<void>()
    const handler = async ({ data }: { data: Uint8Array }): Promise<void> => {
      while (allowed === 0) await nextPhase.promise
      allowed--
      tally.counted(data.length)
    }
    await node.agent('worker', { receive: [handler, { concurrency: inFlight }] })
    const hasBacklog = async (): Promise<boolean> => {
      const { waiting, running, scheduled, failed } = (await node.jobs.counts())[0]!
      assert.equal(scheduled + failed, 0, 'Jobs have failed.')
      return waiting + running === backlog
    }
    return {
      address: JSON.stringify(plane.addresses),
      processes: plane.pids,
      async expect(messages) {
        // The harness clears its tally after this call, so the handlers must not resume before the next turn.
        setImmediate(() => {
          allowed = messages
          nextPhase.resolve()
          nextPhase = Promise.withResolvers()
        })
      },
      profile: () => plane.startProfiles(`${pattern}-${size}-tenants`),
      async close() {
        await using _ = plane
        // A count also ranks the tenants, so it is kept out of the measured phases.
        await poll(`a backlog of ${backlog} jobs`, hasBacklog, { interval: 100 })
        await node.stop({ drain: false })
      }
    }
  },

  async connect({ size, backlog, inFlight, bytes }, address, tally) {
    const node = await joinAsClient('producer', JSON.parse(address))
    const producer = await node.agent('producer')
    // A phase finishes other jobs than it submits, so all of them have the same data.
    const data = new Uint8Array(bytes)
    let submitted = 0
    const submit = (): Promise<unknown> => {
      const tenant = `tenant-${String(submitted++ % size).padStart(6, '0')}`
      tally.counted(data.length)
      return producer.send('worker', data, { durable: 'replicated', timeout: 60_000, tenant })
    }
    await repeat(backlog!, 8 * inFlight, submit)
    return { run: (messages) => repeat(messages, inFlight, submit), close: () => node.stop({ drain: false }) }
  }
}
