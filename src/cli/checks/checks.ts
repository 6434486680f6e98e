import { certificate } from './certificate.ts'
import { consensus } from './consensus.ts'
import { dataFolder, identity, storedData } from './folder.ts'
import { clock, heap, nodeVersion, openFiles } from './machine.ts'
import { mesh } from './mesh.ts'
import { bootstrap, ports, reachability } from './network.ts'
import { optionalPackages } from './packages.ts'
import { secrets } from './secrets.ts'
import type { Check } from './types.ts'

/** The checks that `phoenix doctor` runs, in order. */
export const checks: readonly Check[] = [
  nodeVersion,
  optionalPackages,
  clock,
  heap,
  openFiles,
  dataFolder,
  identity,
  storedData,
  secrets,
  mesh,
  certificate,
  ports,
  reachability,
  bootstrap,
  consensus
]
