import assert from 'node:assert/strict'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { mock } from 'node:test'
import { systemClock } from '../../src/system/clock.ts'
import { watchInterfaces } from '../../src/system/interfaces.ts'
import { until } from '../kit/until.ts'

describe('the watch on network interfaces', () => {
  const CHANGES = {
    'a new address': () => mock.method(os, 'networkInterfaces', () => ({ eth0: [{ address: '192.0.2.1' }] })),
    sleep: () => mock.method(systemClock, 'now', () => Date.now() + 60_000)
  }

  for (const [title, change] of Object.entries(CHANGES)) {
    it(`reports ${title}`, async () => {
      let reports = 0
      const unwatch = watchInterfaces(() => reports++)
      try {
        change()
        syncBuiltinESMExports()
        await until('a report', () => reports > 0)
        assert.equal(reports, 1)
      } finally {
        unwatch()
        mock.restoreAll()
        syncBuiltinESMExports()
      }
    })
  }
})
