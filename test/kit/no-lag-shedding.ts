/**
 * Mocha setup: event-loop lag makes nodes in the test process shed only low-priority work. The test and all its nodes
 * share one loop, so on a busy machine, starting a few nodes or processes in a row looks like overload. Simulated nodes
 * and nodes from `hostProcess()` shed as usual.
 */

import { LoadShedder } from '../../src/agent/host/load-shedder.ts'
import { busyTime } from '../../src/system/load.ts'

const { start, refuses } = LoadShedder.prototype
const onSharedLoop = new WeakSet<LoadShedder>()

LoadShedder.prototype.start = function (busy, period) {
  if (busy === busyTime) onSharedLoop.add(this)
  start.call(this, busy, period)
}

LoadShedder.prototype.refuses = function (item) {
  return onSharedLoop.has(this) && item.message.routing?.priority !== 'low' ? undefined : refuses.call(this, item)
}
