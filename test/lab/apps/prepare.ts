// Downloads and builds all that the applications' tests need, so that they can run without the internet afterwards.

import { condaProgram } from "../harness/conda-programs.ts";
import { testLab } from "../harness/lab.ts";
import { ALL_LAYERS } from "./images.ts";
import { buildLayers } from "./layers.ts";

await testLab().prepare();
await condaProgram("docker-compose");
await buildLayers(ALL_LAYERS);
