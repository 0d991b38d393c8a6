import { lazy, Suspense } from "react";
import { createRoot } from "react-dom/client";
const About = lazy(() => import("./About.jsx"));
createRoot(document.getElementById("root")).render(
  <Suspense>
    <About />
  </Suspense>,
);
