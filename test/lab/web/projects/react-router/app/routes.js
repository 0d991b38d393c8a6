import { index, route } from "@react-router/dev/routes";
export default [index("home.jsx"), route("about", "about.jsx"), route("form", "form.jsx"), route("api/:n", "r.js")];
