import { dataFolder, identity, storedData } from './folder.ts'
import { clock, nodeVersion, openFiles } from './machine.ts'
import { bootstrap, ports, reachability } from './network.ts'
import { secrets } from './secrets.ts'
import type { Check } from './types.ts'

/** What `phoenix doctor` looks at, in the order in which a person would. */
export const checks: readonly Check[] = [
  nodeVersion,
  clock,
  openFiles,
  dataFolder,
  identity,
  storedData,
  secrets,
  ports,
  reachability,
  bootstrap
]
