import { agreement } from './agreement.ts'
import { causalOrder } from './causal-order.ts'
import { council } from './council.ts'
import { dataFaults } from './data-faults.ts'
import { disorder } from './disorder.ts'
import { gaps } from './gaps.ts'
import { gossip } from './gossip.ts'
import { keys } from './keys.ts'
import { letters } from './letters.ts'
import { lost } from './lost.ts'
import { overlay } from './overlay.ts'
import { protection } from './protection.ts'
import { queueGroups } from './queue-groups.ts'
import { recovery } from './recovery.ts'
import { totalOrder } from './total-order.ts'
import { twice } from './twice.ts'
import type { Mutant } from './types.ts'
import { workerPool } from './worker-pool.ts'

export const mutants: readonly Mutant[] = [
  ...lost,
  ...twice,
  ...dataFaults,
  ...disorder,
  ...causalOrder,
  ...letters,
  ...workerPool,
  ...gaps,
  ...queueGroups,
  ...agreement,
  ...totalOrder,
  ...council,
  ...recovery,
  ...gossip,
  ...keys,
  ...protection,
  ...overlay
]
