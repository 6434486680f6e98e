import assert from 'node:assert/strict'
import { compare } from '../../scripts/simulate/scenarios/hyparview/papers.ts'
import { SimulationRun } from '../../scripts/simulate/simulation-run.ts'

/** `npm run simulate -- --scenario hyparview-10000` runs the full size. */
const NODES = 300

describe(`the experiments of the papers on HyParView and Plumtree, with ${NODES} nodes`, () => {
  it('reach every node without redundancy, and again after 30, 50 and 80 % of nodes fail at once', async () => {
    const sim = new SimulationRun('papers', 1)
    await compare(sim, NODES)
    assert.equal(sim.figures.length, 10)
  })
})
