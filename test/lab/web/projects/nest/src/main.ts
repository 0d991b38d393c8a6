import { Controller, Get, Injectable, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";

@Injectable()
class Pages {
  readonly home = "home";
}

@Controller()
class Home {
  constructor(private readonly pages: Pages) {}

  @Get()
  home() {
    return this.pages.home;
  }
}

@Module({ controllers: [Home], providers: [Pages] })
class App {}

void NestFactory.create(App).then((app) => app.listen(3000));
