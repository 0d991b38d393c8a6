// Pushes the databases' image to the registry of a running lab, and prints its name. It is for trials by hand.

import { DEMO_PLACE, Lab, placeFrom } from "../lab.ts";
import { databaseImage, pushDatabaseImage } from "./databases.ts";

const lab = new Lab(placeFrom(process.env, DEMO_PLACE));
await pushDatabaseImage(lab);
process.stdout.write(`${databaseImage(lab)}\n`);
